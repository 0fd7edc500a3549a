//! Hints printed after error messages, with advice on what to do.

use std::io::ErrorKind;

use highwater_client::ClientError;
use highwater_types::ErrorCode;
use highwater_types::time_text::timestamp_from_seconds;

use super::CliError;

const END_MEMBERS: &str = "stop the group's consumers first. A killed consumer stays a member until its session or \
                           lease ends, which can take minutes: `highwater group describe GROUP` shows the members, \
                           and `highwater group remove-member GROUP MEMBER` removes one now";
const MAKE_COMPATIBLE: &str = "change the schema, or choose another level with `highwater schema set SUBJECT \
                               --compatibility LEVEL`";

impl CliError {
    /// Returns what the user can try, unless the message says so already.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Client(error)
            | Self::Undelivered { cause: error, .. }
            | Self::OffsetsUnchanged { cause: error, .. } => client_hint(error),
            Self::InputUndelivered(undelivered) => client_hint(undelivered.client.as_ref()?),
            _ => self.hint_with_values().or_else(|| self.fixed_hint().map(str::to_owned)),
        }
    }

    /// Returns a hint that contains values of this error, such as a command for the node that it is about.
    fn hint_with_values(&self) -> Option<String> {
        Some(match self {
            Self::WaitTimedOut { hint, .. } | Self::WaitInterrupted { hint, .. } => hint.clone(),
            Self::DrainStuck { node, .. } => format!(
                "the drain continues once other nodes can take them, such as a new node; `highwater node \
                 activate {node}` cancels it"
            ),
            Self::MustNotStop { node, is_in_maintenance: true, .. } => format!(
                "the node stays in maintenance; `highwater node activate {node}` ends that. Run the \
                 command again with --timeout to wait, or with --force to accept the outage"
            ),
            Self::OffsetBeyondEnd { offset, .. } => {
                let time = timestamp_from_seconds(*offset)?;
                let date = time.date();
                format!(
                    "{offset} looks like a time in seconds since 1970: type it as {date}, or in milliseconds \
                     as {time}"
                )
            }
            Self::OtherCluster { nodes, .. } => format!(
                "continue it with `--nodes {nodes}` and without --port, or choose another folder with --data"
            ),
            Self::ClusterNotRun { data, nodes } => {
                format!("start all nodes with `highwater dev --nodes {nodes} --data {}`", data.display())
            }
            _ => return None,
        })
    }

    fn fixed_hint(&self) -> Option<&'static str> {
        Some(match self {
            Self::MustNotStop { .. } => {
                "`highwater cluster status` says what to do about the other nodes; --timeout waits for them"
            }
            Self::NotPlacedAsPlanned { .. } => {
                "`highwater topic describe` shows which nodes each partition is on"
            }
            Self::PartlyApplied { .. } => {
                "other changes may have been made; `highwater diff` shows the rest, and it is safe to repeat the command"
            }
            Self::InvalidPlan { .. } => "create one with `highwater reassign plan --balance --file plan.json`",
            Self::NoTerminalToConfirm { .. } => "use --yes to skip the confirmation",
            Self::NoJson { instead, .. } => (*instead)?,
            Self::OffsetBeyondEnd { .. } => {
                "`highwater topic describe` shows where each partition ends; `--partition` selects one"
            }
            Self::GroupInUse { .. } => END_MEMBERS,
            Self::IncompatibleSchema { .. } => MAKE_COMPATIBLE,
            Self::RegistryUnavailable { reason, .. } if reason.contains("UnknownIssuer") => {
                "name the authority that has signed the registry's certificate with --ca FILE"
            }
            Self::RegistryUnavailable { .. } => "check the address; it is safe to repeat the command",
            Self::RegistryRefused { status: 401 | 403, .. } => {
                "log in to that registry with --user and --password-file, or with --token-file"
            }
            Self::SchemaConflicts { .. } => {
                "ids cannot be changed, because records contain them; if ids conflict, copy into a registry \
                 that was never used"
            }
            Self::RegistriesDiffer { .. } => {
                "stop all changes to the source, such as with its mode READONLY, and repeat the command"
            }
            Self::NoCommittedOffsets { .. } => {
                "`highwater group list` shows all groups; with --topic, offsets are set even for partitions \
                 that have none"
            }
            Self::NoSuchContext { .. } => {
                "`highwater context list` shows all, and `highwater context add` adds one"
            }
            Self::NoTemporaryDirectory(_) => "name a writable directory in the variable TMPDIR",
            Self::NoAnswer { url, .. } if !url.starts_with("https://") => {
                "is the node running, and is this its HTTP port? From another machine, a node with TLS needs https://"
            }
            Self::NoAnswer { cause, .. } if cause.kind() == ErrorKind::InvalidData => {
                "name the cluster's authority with --ca FILE, or use --profile FILE"
            }
            Self::IncompleteList { .. } | Self::LagUnknown { .. } => {
                "`highwater cluster status` shows which nodes are down"
            }
            Self::SingleNode { .. } | Self::PlainCluster { .. } => "choose another folder with --data",
            Self::NoCluster { .. } => {
                "--data must name the folder of a cluster that `highwater dev --nodes 3` created"
            }
            Self::NodeNotInitialized { .. } => {
                "run the command again: it continues where it stopped, or reports what prevents it"
            }
            Self::NodeNotJoined { .. } => {
                "the node's log shows what it is waiting for; it joins automatically, and it is safe to \
                 repeat the command"
            }
            Self::NodeStart(error) if matches!(**error, highwater_server::StartError::PortInUse { .. }) => {
                "another node may be using it; `highwater dev --port 0 --data DIR` starts one on free ports, \
                 and so does port 0 in the settings listen.* of `serve`"
            }
            Self::Input { cause, .. } if cause.kind() == ErrorKind::NotFound => {
                "arguments after the topic are file names; to send text: `echo TEXT | highwater produce TOPIC`"
            }
            Self::LoginFile { cause, .. } if cause.kind() == ErrorKind::AlreadyExists => {
                "name another file, or delete this one if nobody uses the login in it"
            }
            Self::Secrets { path, cause }
                if cause.kind() == ErrorKind::NotFound && path.ends_with("ca.pem") =>
            {
                "name the directory that `highwater cluster prepare` wrote with --out DIR"
            }
            Self::Secrets { path, cause }
                if cause.kind() == ErrorKind::NotFound && path.ends_with("ca.key") =>
            {
                "new certificates need the authority's key: put it back, or name its directory with --authority DIR"
            }
            Self::NodeShutdown(error) if error.is_disk_failure() => "check the disk, then start the node again",
            _ => return None,
        })
    }
}

fn client_hint(error: &ClientError) -> Option<String> {
    let hint = match error {
        ClientError::Connection { .. } => {
            "is the node running, and is this its gRPC port (7400 by default), not the one for Kafka or HTTP? \
             Start a node with `highwater dev`, or name another with --server. A cluster with TLS needs your \
             login: --profile FILE"
        }
        ClientError::Refused { .. } => "is this a Highwater node? --server expects the node's gRPC address",
        ClientError::Conflict { .. } => {
            "`highwater consume TOPIC --key KEY --latest --output json` shows the key's newest record, and the \
             next_offset for --if-unchanged-since"
        }
        ClientError::DeliveryTimeout { last_error: Some(cause), .. } => return client_hint(cause),
        ClientError::Api(detail) => {
            let code = error.code()?;
            let is_unknown_topic = code == ErrorCode::UnknownTopicOrPartition && detail.partition.is_none();
            // Some errors name the command to run themselves.
            if is_unknown_topic && !detail.message.contains("`highwater ") {
                let topic = if detail.topic.is_empty() { "NAME" } else { &detail.topic };
                return Some(format!(
                    "see `highwater topic list`, or create it with `highwater topic create {topic}`"
                ));
            }
            if code == ErrorCode::UnknownQueue
                && ["there is no virtual host", "there is no vhost"]
                    .iter()
                    .any(|start| detail.message.starts_with(start))
            {
                return Some("`highwater rabbitmq vhost list` shows all virtual hosts".to_owned());
            }
            code_hint(code)?
        }
        _ => return None,
    };
    Some(hint.to_owned())
}

fn code_hint(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::OffsetOutOfRange => {
            "`highwater topic describe` shows which offsets each partition has; `--partition` selects one, \
             `--from earliest` starts at the first"
        }
        ErrorCode::MessageTooLarge => {
            "each line is a record, or each file with `--format raw`; `highwater topic alter TOPIC --set \
             max.message.bytes=N` allows larger ones"
        }
        ErrorCode::UnknownGroup => {
            "`highwater group list` shows all groups; a group is created by its first member or committed \
             offset"
        }
        ErrorCode::UnknownQueue => {
            "see `highwater queue list`, or create it with `highwater queue create NAME`; outside of the virtual host \
             /, each command needs --vhost"
        }
        ErrorCode::AccessDenied => {
            "the administrator can grant access with `highwater acl add`; `highwater acl add --help` shows \
             examples"
        }
        ErrorCode::Unauthenticated => {
            "log in with --profile FILE or HIGHWATER_PROFILE; the administrator can set a new password with \
             `highwater user create NAME`; write a new token to the profile's token_file"
        }
        ErrorCode::UnknownSubject | ErrorCode::UnknownSchema => {
            "see `highwater schema list --deleted`, or add a schema with `highwater schema register SUBJECT FILE`"
        }
        ErrorCode::UnknownSchemaVersion => "`highwater schema describe SUBJECT --deleted` lists all versions",
        ErrorCode::InvalidSchema => {
            "--format names the schema's language, and --reference each schema that it imports"
        }
        ErrorCode::InvalidSubject => "the subjects of a topic are usually called TOPIC-key and TOPIC-value",
        ErrorCode::IncompatibleSchema => MAKE_COMPATIBLE,
        ErrorCode::SchemaChangeRefused => {
            "`highwater schema settings [SUBJECT]` shows the mode, and `highwater schema set` changes it; an \
             import ends with `highwater schema import --from URL --finish`"
        }
        ErrorCode::SchemaReferenced => {
            "`highwater schema describe SUBJECT VERSION` shows the schemas that refer to it"
        }
        ErrorCode::SchemaAlreadyDeleted => "--permanent removes it for good",
        ErrorCode::SchemaNotDeleted => "run the command without --permanent first",
        ErrorCode::GroupNotEmpty => END_MEMBERS,
        ErrorCode::LeaderNotAvailable | ErrorCode::NotLeader => {
            "the partition works again once another replica becomes the leader; `highwater cluster status` shows \
             whether too many nodes are down"
        }
        ErrorCode::NoSpace => {
            "`highwater cluster status` says which disk lacks space or inodes; writes resume automatically once there is room"
        }
        _ => return None,
    })
}
