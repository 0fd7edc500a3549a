//! Encoding of RabbitMQ's accounts. A snapshot contains the changes that create them.

use std::sync::Arc;

use highwater_access::{
    Account, AccountChange, AccountEdit, AccountError, AccountLimits, AccountPassword, Authority,
    HashAlgorithm, PasswordChange, PasswordHash, Permissions, SharedMap, TopicPermissions,
};
use highwater_routing::HostName;

use super::access::{read_user, write_user};
use super::{Reader, wire};
use crate::{MetadataCommand, MetadataError};

type Accounts = SharedMap<String, Arc<Account>>;

pub(super) fn write_command(changes: &[AccountChange], by: Authority) -> wire::ChangeAccounts {
    let changes = changes.iter().map(|change| write_change(&change.user, &change.edit)).collect();
    wire::ChangeAccounts { changes, has_cluster_authority: by == Authority::Cluster }
}

pub(super) fn read_command(
    reader: Reader,
    command: wire::ChangeAccounts,
) -> Result<MetadataCommand, MetadataError> {
    let by = if command.has_cluster_authority { Authority::Cluster } else { Authority::Administrator };
    let changes = command.changes.into_iter().map(|change| read_change(reader, change));
    Ok(MetadataCommand::ChangeAccounts { changes: changes.collect::<Result<_, _>>()?, by })
}

pub(super) fn write_accounts(accounts: &Accounts) -> Vec<wire::AccountChange> {
    let mut changes = Vec::new();
    for (user, account) in accounts.iter() {
        let Account { password, tags, is_named_admin, limits, permissions, topic_permissions } =
            Account::clone(account);
        let mut write = |edit| changes.push(write_change(user, &edit));
        let password = password.map_or(PasswordChange::Keep, PasswordChange::Set);
        write(AccountEdit::Put { password, tags, is_named_admin });
        write(AccountEdit::SetLimits(limits));
        for (host, permissions) in permissions {
            write(AccountEdit::SetPermissions { host, permissions: Some(permissions) });
        }
        for (host, exchanges) in topic_permissions {
            for (exchange, permissions) in exchanges {
                write(AccountEdit::SetTopicPermissions {
                    host: host.clone(),
                    exchange,
                    permissions: Some(permissions),
                });
            }
        }
    }
    changes
}

pub(super) fn read_accounts(
    reader: Reader,
    changes: Vec<wire::AccountChange>,
    has_host: &dyn Fn(&HostName) -> bool,
) -> Result<Accounts, MetadataError> {
    let mut accounts = Accounts::default();
    for change in changes {
        let change = read_change(reader, change)?;
        let account = change.applied_to(accounts.remove(&change.user).map(Arc::unwrap_or_clone), has_host);
        let account = account.map_err(|error| reader.malformed(error.to_string()))?;
        accounts.insert(change.user, Arc::new(reader.present(account, "account")?));
    }
    Ok(accounts)
}

fn write_change(user: &str, edit: &AccountEdit) -> wire::AccountChange {
    let write_permissions = |host: &HostName, exchange, patterns: Option<Vec<&str>>| {
        let patterns = patterns.into_iter().flatten().map(str::to_owned).collect();
        wire::AccountEdit::Permissions(wire::Permissions { host: host.as_str().to_owned(), exchange, patterns })
    };
    let edit = match edit {
        AccountEdit::Put { password, tags, is_named_admin } => {
            let (hash, algorithm, scram) = match password {
                PasswordChange::Keep => (None, "", Vec::new()),
                PasswordChange::Remove => (Some(String::new()), "", Vec::new()),
                PasswordChange::Set(AccountPassword { hash, scram }) => {
                    (Some(hash.to_base64()), hash.algorithm().name(), write_user(user, scram).credentials)
                }
            };
            wire::AccountEdit::Put(wire::PutAccount {
                tags: tags.clone(),
                hash,
                algorithm: algorithm.to_owned(),
                scram,
                is_named_admin: *is_named_admin,
            })
        }
        AccountEdit::Delete => wire::AccountEdit::Delete(()),
        &AccountEdit::SetLimits(AccountLimits { connections_max, channels_max }) => {
            wire::AccountEdit::Limits(wire::AccountLimits { connections_max, channels_max })
        }
        AccountEdit::SetPermissions { host, permissions } => {
            let patterns =
                permissions.as_ref().map(|to| vec![to.configure.as_str(), to.write.as_str(), to.read.as_str()]);
            write_permissions(host, None, patterns)
        }
        AccountEdit::SetTopicPermissions { host, exchange, permissions } => write_permissions(
            host,
            Some(exchange.clone()),
            permissions.as_ref().map(|to| vec![to.write(), to.read()]),
        ),
    };
    wire::AccountChange { user: user.to_owned(), edit: Some(edit) }
}

fn read_change(reader: Reader, change: wire::AccountChange) -> Result<AccountChange, MetadataError> {
    let malformed = |error: AccountError| reader.malformed(error.to_string());
    let user = change.user;
    let edit = match reader.present(change.edit, "change of an account")? {
        wire::AccountEdit::Put(put) => {
            let password = match put.hash.as_deref() {
                None => PasswordChange::Keep,
                Some("") => PasswordChange::Remove,
                Some(hash) => {
                    let algorithm =
                        reader.present(HashAlgorithm::from_name(&put.algorithm), "known hash algorithm")?;
                    let hash = PasswordHash::from_base64(algorithm, hash).map_err(malformed)?;
                    let (_, scram) =
                        read_user(reader, wire::User { name: String::new(), credentials: put.scram })?;
                    PasswordChange::Set(AccountPassword { hash, scram })
                }
            };
            AccountEdit::Put { password, tags: put.tags, is_named_admin: put.is_named_admin }
        }
        wire::AccountEdit::Delete(()) => AccountEdit::Delete,
        wire::AccountEdit::Limits(wire::AccountLimits { connections_max, channels_max }) => {
            AccountEdit::SetLimits(AccountLimits { connections_max, channels_max })
        }
        wire::AccountEdit::Permissions(wire::Permissions { host, exchange, patterns }) => {
            let host = HostName::from(host.as_str());
            match (exchange, &patterns[..]) {
                (None, []) => AccountEdit::SetPermissions { host, permissions: None },
                (None, [configure, write, read]) => {
                    let permissions = Some(Permissions::new(configure, write, read).map_err(malformed)?);
                    AccountEdit::SetPermissions { host, permissions }
                }
                (Some(exchange), []) => AccountEdit::SetTopicPermissions { host, exchange, permissions: None },
                (Some(exchange), [write, read]) => {
                    let permissions =
                        Some(TopicPermissions::new(&user, &host, write, read).map_err(malformed)?);
                    AccountEdit::SetTopicPermissions { host, exchange, permissions }
                }
                _ => return Err(reader.malformed(format!("permissions have {} patterns", patterns.len()))),
            }
        }
    };
    Ok(AccountChange { user, edit })
}
