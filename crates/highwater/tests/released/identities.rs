//! Checks the mapping of certificates, the super users and the rules that `tests/released/write_identities.py` stores
//! since version 0.5.0. Certificates expire, so each run issues its own.

use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, SystemTime};

use highwater_tls::{Authority, Issued};
use highwater_types::NodeId;
use serde_json::Value;
use tempfile::NamedTempFile;

use crate::released::data::serve;
use crate::released::http_call::{assert_includes, recorded};
use crate::support::node::stderr;

const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// A certificate's common name, a command, and a part of the refusal. Without the stored settings, each common name
/// would be a user of its own.
const CASES: [(&str, &str, Option<&str>); 8] = [
    // The first rule of the mapping makes this `ada`. The name alone fits no rule.
    ("Ada-laptop", "topic describe orders", None),
    ("Ada-laptop", "acl list", Some("user ada has no right")),
    ("ada", "topic describe orders", Some("UNAUTHENTICATED")),
    // The second rule makes all these `service`. One subject is a super user, and one has a rule of its own.
    ("billing-root", "acl list", None),
    ("billing-1", "topic describe relaxed", None),
    ("billing-2", "topic describe relaxed", Some("user service has no right")),
    // Only the first of these rules has a range with this machine's address.
    ("billing-2", "topic describe trimmed", None),
    ("billing-2", "topic describe codecs", Some("user service has no right")),
];

/// Starts a node with TLS on an unpacked archive, and logs in with certificates.
pub(super) fn assert_identities_hold(folder: &Path) {
    let authority = Authority::create("tests").expect("an authority");
    let (ca, expires_at) = (authority.certificate(), SystemTime::now() + CERTIFICATE_LIFETIME);
    let own =
        authority.issue_for_node(NodeId(1), &["127.0.0.1".to_owned()], expires_at).expect("a certificate");
    let files = [ca, own.certificate.as_str(), own.key.as_str()].map(private_file);
    let [ca_path, certificate_path, key_path] = files.each_ref().map(path_of);
    let node =
        serve(folder, &["--tls-ca", ca_path, "--tls-certificate", certificate_path, "--tls-key", key_path]);
    let run_as = |name: &str, words: &str| {
        let Issued { certificate, key } = authority.issue_for_user(name, expires_at).expect("a certificate");
        let login = format!("ca = '''{ca}'''\ncertificate = '''{certificate}'''\nkey = '''{key}'''\n");
        let profile = private_file(&format!("servers = ['{}']\n{login}", node.address));
        let args: Vec<&str> = words.split(' ').chain(["--profile", path_of(&profile)]).collect();
        node.run(&args)
    };

    let settings = run_as("Grace-laptop", "cluster settings --output json");
    assert!(settings.status.success(), "grace is a super user: {}", stderr(&settings));
    let settings: Value = serde_json::from_slice(&settings.stdout).expect("JSON");
    assert_includes(&settings, &recorded(&folder.join("expected/identities.json")), "settings");
    for (name, words, refusal) in CASES {
        let output = run_as(name, words);
        let error = stderr(&output);
        let is_as_expected = refusal.map_or(output.status.success(), |refusal| error.contains(refusal));
        assert!(is_as_expected, "{name} runs `{words}`, and expects the refusal {refusal:?}: {error}");
    }
}

/// Only its owner can read a temporary file, as nodes and clients demand of a key.
fn private_file(text: &str) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a temporary file");
    file.write_all(text.as_bytes()).expect("written");
    file
}

fn path_of(file: &NamedTempFile) -> &str {
    file.path().to_str().expect("UTF-8")
}
