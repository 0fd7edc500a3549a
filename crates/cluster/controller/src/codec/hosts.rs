//! Encoding of virtual hosts, for both commands and snapshots. A snapshot is restored by applying changes, so it obeys the
//! same rules as the commands.

use std::mem::take;

use highwater_routing::{HostChange, HostId, HostName, HostSettings, VirtualHost, VirtualHosts};
use highwater_types::TimestampMs;

use super::routing::{
    read_binding, read_change, read_queue, read_queue_type, write_binding, write_change, write_exchanges,
    write_policy, write_queue,
};
use super::{Reader, read_ids, wire};
use crate::command::{HostStep, MetadataCommand};
use crate::deleted_topic::DeletedQueue;
use crate::error::MetadataError;

pub(super) fn write_command(steps: &[HostStep], at: TimestampMs) -> wire::ChangeHosts {
    wire::ChangeHosts { at_ms: at.0, steps: steps.iter().map(write_step).collect() }
}

fn write_step(step: &HostStep) -> wire::HostStep {
    let (name, change) = match &step.change {
        HostChange::Set { name, settings } => (name.as_str(), wire::HostChange::Set(write_settings(settings))),
        HostChange::Update { name, before, after } => {
            let [before, after] = [before, after].map(|settings| Some(write_settings(settings)));
            (name.as_str(), wire::HostChange::Update(Box::new(wire::HostUpdate { before, after })))
        }
        HostChange::Delete { name, id } => (name.as_str(), wire::HostChange::Delete(id.0)),
        HostChange::Routing { host, change } => {
            (host.as_str(), wire::HostChange::Routing(write_change(change, &step.replicas, TimestampMs(0))))
        }
        HostChange::SetGlobalParameter { name, value: Some(value) } => {
            (name.as_str(), wire::HostChange::SetGlobalParameter(value.clone()))
        }
        HostChange::SetGlobalParameter { name, value: None } => {
            (name.as_str(), wire::HostChange::DeleteGlobalParameter(()))
        }
    };
    wire::HostStep { name: name.to_owned(), change: Some(change) }
}

pub(super) fn read_command(
    reader: Reader,
    command: wire::ChangeHosts,
) -> Result<MetadataCommand, MetadataError> {
    let mut steps = Vec::new();
    for wire::HostStep { name, change } in command.steps {
        let (host, mut replicas) = (HostName::from(name.as_str()), Vec::new());
        let change = match reader.present(change, "change that this build knows")? {
            wire::HostChange::Set(settings) => {
                HostChange::Set { name: host, settings: read_settings(reader, settings)? }
            }
            wire::HostChange::Update(update) => HostChange::Update {
                name: host,
                before: read_settings(reader, update.before.unwrap_or_default())?,
                after: read_settings(reader, update.after.unwrap_or_default())?,
            },
            wire::HostChange::Delete(id) => HostChange::Delete { name: host, id: HostId(id) },
            wire::HostChange::Routing(routing) => {
                replicas = read_ids(&routing.replicas);
                HostChange::Routing { change: read_change(reader, &host, routing.change)?, host }
            }
            wire::HostChange::SetGlobalParameter(value) => {
                HostChange::SetGlobalParameter { name, value: Some(value) }
            }
            wire::HostChange::DeleteGlobalParameter(()) => HostChange::SetGlobalParameter { name, value: None },
        };
        steps.push(HostStep { change, replicas });
    }
    Ok(MetadataCommand::ChangeHosts { steps, at: TimestampMs(command.at_ms) })
}

/// Returns a snapshot that contains only the hosts.
pub(super) fn write_hosts(all: &VirtualHosts) -> wire::Snapshot {
    let mut hosts: Vec<wire::Host> = all.iter().map(|host| write_host(host)).collect();
    hosts.sort_unstable_by_key(|host| host.id);
    let wire::Host { name, id, settings, exchanges, policies, queues, bindings } = hosts.remove(0);
    if settings.is_some() {
        hosts.insert(0, wire::Host { name, id, settings, ..wire::Host::default() });
    }
    wire::Snapshot {
        exchanges,
        policies,
        queues,
        bindings,
        hosts,
        newest_host_id: all.newest_id().0,
        global_parameters: all.global_parameters().clone(),
        ..wire::Snapshot::default()
    }
}

fn write_host(host: &VirtualHost) -> wire::Host {
    let routing = &host.routing;
    wire::Host {
        name: host.name.to_string(),
        id: host.id.0,
        settings: (host.settings != HostSettings::default()).then(|| write_settings(&host.settings)),
        exchanges: write_exchanges(routing),
        policies: routing
            .policies()
            .chain(routing.operator_policies())
            .map(|policy| write_policy(policy))
            .collect(),
        queues: routing.queues().map(|queue| write_queue(queue)).collect(),
        bindings: routing.bindings().map(|binding| write_binding(binding)).collect(),
    }
}

pub(super) fn write_deleted_queue(DeletedQueue { host, queue, bindings }: &DeletedQueue) -> wire::Host {
    wire::Host {
        name: queue.host.to_string(),
        id: host.0,
        queues: vec![write_queue(queue)],
        bindings: bindings.iter().map(write_binding).collect(),
        ..wire::Host::default()
    }
}

pub(super) fn read_deleted_queue(reader: Reader, mut host: wire::Host) -> Result<DeletedQueue, MetadataError> {
    let queue =
        read_queue(reader, &HostName::from(host.name.as_str()), reader.present(host.queues.pop(), "queue")?)?;
    Ok(DeletedQueue {
        host: HostId(host.id),
        queue,
        bindings: host.bindings.into_iter().map(read_binding).collect(),
    })
}

/// Takes the hosts out of a snapshot.
pub(super) fn read_hosts(reader: Reader, snapshot: &mut wire::Snapshot) -> Result<VirtualHosts, MetadataError> {
    let change = |hosts: &mut VirtualHosts, change: HostChange| {
        hosts.change(&change).map(drop).map_err(|error| reader.malformed(error.to_string()))
    };
    let default_host = wire::Host {
        exchanges: take(&mut snapshot.exchanges),
        policies: take(&mut snapshot.policies),
        queues: take(&mut snapshot.queues),
        bindings: take(&mut snapshot.bindings),
        ..wire::Host::default()
    };
    let mut hosts = VirtualHosts::default();
    for host in [default_host].into_iter().chain(take(&mut snapshot.hosts)) {
        let name = HostName::from(host.name.as_str());
        hosts.skip_ids(HostId(host.id.saturating_sub(1)));
        // The limits come last, because a host can have more queues than they allow.
        change(&mut hosts, HostChange::Set { name: name.clone(), settings: HostSettings::default() })?;
        if hosts.find(&name)?.id != HostId(host.id) || host.id == u64::MAX {
            return Err(reader.malformed(format!("virtual host '{name}' has a wrong id")));
        }
        // Policies come first, because one is refused if it is too costly for an existing name.
        let contents = (host.policies.into_iter().map(wire::RoutingChange::SetPolicy))
            .chain(host.exchanges.into_iter().map(wire::RoutingChange::DeclareExchange))
            .chain(host.queues.into_iter().map(Box::new).map(wire::RoutingChange::DeclareQueue))
            .chain(host.bindings.into_iter().map(wire::RoutingChange::Bind));
        for item in contents {
            let item = read_change(reader, &name, Some(item))?;
            change(&mut hosts, HostChange::Routing { host: name.clone(), change: item })?;
        }
        let settings = read_settings(reader, host.settings.unwrap_or_default())?;
        change(&mut hosts, HostChange::Set { name, settings })?;
    }
    hosts.skip_ids(HostId(snapshot.newest_host_id));
    for (name, value) in take(&mut snapshot.global_parameters) {
        change(&mut hosts, HostChange::SetGlobalParameter { name, value: Some(value) })?;
    }
    Ok(hosts)
}

fn write_settings(settings: &HostSettings) -> wire::HostSettings {
    let HostSettings { description, tags, default_queue_type, is_protected, queues_max, connections_max } =
        settings.clone();
    let default_queue_type = default_queue_type.map(|queue_type| queue_type.to_string());
    wire::HostSettings { description, tags, default_queue_type, is_protected, queues_max, connections_max }
}

fn read_settings(reader: Reader, settings: wire::HostSettings) -> Result<HostSettings, MetadataError> {
    let wire::HostSettings { description, tags, default_queue_type, is_protected, queues_max, connections_max } =
        settings;
    let default_queue_type = read_queue_type(reader, default_queue_type.as_deref())?;
    Ok(HostSettings { description, tags, default_queue_type, is_protected, queues_max, connections_max })
}
