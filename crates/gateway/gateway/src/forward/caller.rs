//! The headers that say for which client a node has forwarded a call. The forwarding node has checked the login.

use highwater_access::Affiliation;
use highwater_broker::BrokerError;
use http::{HeaderMap, HeaderValue};

use crate::access::{Access, Principal, Rights};

const USER: &str = "highwater-caller";
const HOST: &str = "highwater-caller-host";
/// Present if the client has logged in with the password of an account.
const IS_ACCOUNT: &str = "highwater-caller-is-account";
const SUBJECT: &str = "highwater-caller-subject";
/// Tabs separate the groups.
const GROUPS: &str = "highwater-caller-groups";

pub(super) fn name_in(headers: &mut HeaderMap, sender: &Rights) {
    let Some(user) = sender.user() else { return };
    let Affiliation { subject, mut groups } = sender.affiliation();
    // A name with control characters is not a valid header value, so send an empty name instead. No access rule can
    // contain either name, so the user's rights stay the same.
    groups.retain(|group| !group.contains(char::is_control));
    let values = [
        (USER, Some(user.to_owned())),
        (HOST, sender.host().map(|host| host.to_string())),
        (IS_ACCOUNT, sender.is_account().then(|| "true".to_owned())),
        (SUBJECT, subject),
        (GROUPS, (!groups.is_empty()).then(|| groups.join("\t"))),
    ];
    for (name, value) in values.into_iter().filter_map(|(name, value)| Some((name, value?))) {
        headers.insert(name, HeaderValue::from_bytes(value.as_bytes()).unwrap_or(HeaderValue::from_static("")));
    }
}

/// Returns the rights for a call from another node: those of its client, or all if it has none.
///
/// # Errors
/// Returns an error if a header is not UTF-8.
pub fn caller_named_in(headers: &HeaderMap, access: &Access) -> Result<Rights, BrokerError> {
    let malformed = |_| BrokerError::invalid_request("the sender of a forwarded call cannot be read");
    let text =
        |name| headers.get(name).map(|value| str::from_utf8(value.as_bytes()).map_err(malformed)).transpose();
    let Some(user) = text(USER)? else { return Ok(Rights::of_node()) };
    let groups = text(GROUPS)?.into_iter().flat_map(|groups| groups.split('\t')).map(str::to_owned).collect();
    let affiliation = Affiliation { subject: text(SUBJECT)?.map(str::to_owned), groups };
    let host = text(HOST)?.and_then(|host| host.parse().ok());
    let rights = access.forwarded_rights(Principal::Forwarded(user.to_owned(), affiliation), host);
    Ok(if headers.contains_key(IS_ACCOUNT) { rights.of_account() } else { rights })
}
