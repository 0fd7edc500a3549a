//! Hints printed after error messages, with advice on what to do.

use highwater_client::ClientError;
use highwater_types::ErrorCode;

use super::CliError;
use crate::args::timestamp_from_seconds;

const END_MEMBERS: &str = "stop its consumers first, and wait until `highwater group describe` shows none; a \
                           killed consumer stays a member until its session times out (15 s, unless the nodes \
                           set `groups.session_timeout`)";

impl CliError {
    /// Returns what the user can try, unless the message says so already.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::WaitTimedOut { hint, .. } | Self::WaitInterrupted { hint, .. } => Some(hint.clone()),
            Self::DrainStuck { node, .. } => Some(format!(
                "the drain continues once other nodes can take them, such as a new node; `highwater node activate {node}` \
                 cancels it"
            )),
            Self::MustNotStop { node, is_in_maintenance: true, .. } => Some(format!(
                "the node stays in maintenance; `highwater node activate {node}` ends that. Run the \
                 command again with --timeout to wait, or with --force to accept the outage"
            )),
            Self::MustNotStop { .. } => {
                Some("`highwater cluster status` says what to do about the other nodes; --timeout waits for them".to_owned())
            }
            Self::NotPlacedAsPlanned { .. } => {
                Some("`highwater topic describe` shows which nodes each partition is on".to_owned())
            }
            Self::InvalidPlan { .. } => Some("create one with `highwater reassign plan --balance --file plan.json`".to_owned()),
            Self::NoTerminalToConfirm { .. } => Some("use --yes to skip the confirmation".to_owned()),
            Self::NoJson { instead, .. } => instead.map(str::to_owned),
            Self::OffsetBeyondEnd { offset, .. } => Some(match timestamp_from_seconds(*offset) {
                Some(time) => {
                    let date = time.date();
                    format!("{offset} looks like a time in seconds since 1970: type it as {date}, or in milliseconds as {time}")
                }
                None => "`highwater topic describe` shows where each partition ends; `--partition` selects one".to_owned(),
            }),
            Self::GroupInUse { .. } => Some(END_MEMBERS.to_owned()),
            Self::NoCommittedOffsets { .. } => {
                Some(
                    "`highwater group list` shows all groups; with --topic, offsets are set even for partitions \
                     that have none"
                        .to_owned(),
                )
            }
            Self::IncompleteList { .. } => {
                Some("`highwater cluster status` shows which nodes are down".to_owned())
            }
            Self::OtherCluster { nodes, .. } => {
                Some(format!("continue it with `--nodes {nodes}` and without --port, or choose another folder with --data"))
            }
            Self::SingleNode { .. } | Self::PlainCluster { .. } => Some("choose another folder with --data".to_owned()),
            Self::NoCluster { .. } => {
                Some("--data must name the folder of a cluster that `highwater dev --nodes 3` created".to_owned())
            }
            Self::ClusterNotRun { data, nodes } => {
                Some(format!("start all nodes with `highwater dev --nodes {nodes} --data {}`", data.display()))
            }
            Self::NodeNotInitialized { .. } => {
                Some(
                    "run the command again: it continues where it stopped, or reports what prevents it"
                        .to_owned(),
                )
            }
            Self::NodeNotJoined { .. } => {
                Some(
                    "the node's log shows what it is waiting for; it joins automatically, and it is safe to \
                     repeat the command"
                        .to_owned(),
                )
            }
            Self::Client(error) | Self::Undelivered { cause: error, .. } | Self::OffsetsUnchanged { cause: error, .. } => hint(error),
            Self::InputUndelivered(undelivered) => hint(undelivered.client.as_ref()?),
            Self::NodeStart(error) if matches!(**error, highwater_server::StartError::PortInUse { .. }) => {
                Some(
                    "another node may be using it; `highwater dev --port 0 --data DIR` starts one on free ports, and so does \
                     port 0 in the settings listen.* of `serve`"
                        .to_owned(),
                )
            }
            Self::Input { cause, .. } if cause.kind() == std::io::ErrorKind::NotFound => {
                Some("arguments after the topic are file names; to send text: `echo TEXT | highwater produce TOPIC`".to_owned())
            }
            Self::LoginFile { cause, .. } if cause.kind() == std::io::ErrorKind::AlreadyExists => {
                Some("name another file, or delete this one if nobody uses the login in it".to_owned())
            }
            Self::Secrets { path, cause }
                if cause.kind() == std::io::ErrorKind::NotFound && path.ends_with("ca.pem") =>
            {
                Some("name the directory that `highwater cluster prepare` wrote with --out DIR".to_owned())
            }
            Self::Secrets { path, cause } if cause.kind() == std::io::ErrorKind::AlreadyExists => Some(format!(
                "use --add to add nodes to this cluster, --renew to replace its certificates, or `--out DIR` \
                 to prepare another cluster in a directory other than {}",
                path.parent().unwrap_or(path).display()
            )),
            Self::NodeShutdown(error) if error.is_disk_failure() => {
                Some("check the disk, then start the node again".to_owned())
            }
            _ => None,
        }
    }
}

fn hint(error: &ClientError) -> Option<String> {
    match error {
        ClientError::Connection { .. } => Some(
            "is the node running, and is this its gRPC address? start one with `highwater dev`, or name another \
             with --server. A cluster with TLS needs your login: --profile FILE"
                .to_owned(),
        ),
        ClientError::Refused { .. } => {
            Some("is this a Highwater node? --server expects the node's gRPC address".to_owned())
        }
        ClientError::DeliveryTimeout { last_error: Some(cause), .. } => hint(cause),
        ClientError::Api(detail) => match error.code()? {
            // Some errors name the command to run themselves.
ErrorCode::UnknownTopicOrPartition if detail.partition.is_none() && !detail.message.contains("`highwater ") => Some(format!(
                "see `highwater topic list`, or create it with `highwater topic create {}`",
                if detail.topic.is_empty() { "NAME" } else { &detail.topic }
            )),
            ErrorCode::OffsetOutOfRange => Some(
                "`highwater topic describe` shows which offsets each partition has; `--partition` selects one, \
                 `--from earliest` starts at the first"
                    .to_owned(),
            ),
            ErrorCode::MessageTooLarge => Some(
                "each line is a record, or each file with `--format raw`; `highwater topic alter TOPIC --set max.message.bytes=N` allows larger ones"
                    .to_owned(),
            ),
            ErrorCode::UnknownGroup => {
                Some("`highwater group list` shows all groups; a group is created by its first member or committed offset".to_owned())
            }
            ErrorCode::UnknownQueue => {
                Some("see `highwater queue list`, or create it with `highwater queue create NAME`".to_owned())
            }
            ErrorCode::AccessDenied => {
                Some(
                    "the administrator can grant access with `highwater acl add`; `highwater acl add --help` \
                     shows examples"
                        .to_owned(),
                )
            }
            ErrorCode::Unauthenticated => {
                Some(
                    "log in with --profile FILE or HIGHWATER_PROFILE; the administrator can set a new \
                     password with `highwater user create NAME`; write a new token to the profile's token_file"
                        .to_owned(),
                )
            }
            ErrorCode::GroupNotEmpty => Some(END_MEMBERS.to_owned()),
            ErrorCode::LeaderNotAvailable | ErrorCode::NotLeader => Some(
                "this resolves itself once another replica becomes the leader; `highwater cluster status` \
                 shows whether too many nodes are down"
                    .to_owned(),
            ),
            ErrorCode::NoSpace => {
                Some("free disk space on the node; it then accepts records again automatically".to_owned())
            }
            _ => None,
        },
        _ => None,
    }
}
