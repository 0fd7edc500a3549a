//! Moves and removes nodes, and keeps the seeds of all nodes and the servers of all profiles at the present addresses.

use std::path::PathBuf;

use highwater_cli::error::CliError;

use super::super::address::Address;
use super::super::folder::{ADMIN_FILE, Folder};
use super::super::profile_file::ProfileFile;
use super::{PreparedCluster, PreparedNode, file_name, refused};

impl PreparedCluster {
    /// `hosts` must be the one new address.
    pub(in super::super) fn move_node(&mut self, id: u64, hosts: &[Address]) -> Result<(), CliError> {
        let [new] = hosts else {
            return Err(refused("--move takes a node's id and its one new host".to_owned()));
        };
        if let Some(other) = self.find(new).filter(|other| other.id != id) {
            return Err(refused(format!("{new} is the address of node {}", other.id)));
        }
        let index = self.index_of(id)?;
        let node = &mut self.nodes[index];
        if !node.address.is_same(new) {
            let unusual = || {
                refused(format!(
                    "the addresses in {} cannot be replaced; edit them, and use --renew",
                    file_name(id)
                ))
            };
            node.file.move_to(&node.address, new).ok_or_else(unusual)?;
            self.shared.former_addresses.push(std::mem::replace(&mut node.address, new.clone()).to_string());
            node.is_due = true;
        }
        self.has_other_members = true;
        Ok(())
    }

    pub(in super::super) fn remove_node(&mut self, id: u64) -> Result<(), CliError> {
        self.has_other_members = true;
        if self.removed_ids.contains(&id) && self.nodes.iter().all(|node| node.id != id) {
            return Ok(());
        }
        let node = self.nodes.remove(self.index_of(id)?);
        if self.nodes.is_empty() {
            return Err(refused(format!("node {id} is the only node")));
        }
        self.shared.former_addresses.push(node.address.to_string());
        self.shared.former_external_addresses.extend(node.external().as_ref().map(ToString::to_string));
        self.removed = Some(id);
        Ok(())
    }

    fn index_of(&self, id: u64) -> Result<usize, CliError> {
        if let Some((release, _)) = &self.shared.release {
            return Err(refused(format!(
                "the pods of {release} keep their names; --kubernetes with --nodes changes their number"
            )));
        }
        let index = self.nodes.iter().position(|node| node.id == id);
        index.ok_or_else(|| refused(format!("there is no {} in this folder", file_name(id))))
    }

    /// Lets each node find all others, so that it never founds a second cluster on an empty disk.
    pub(in super::super) fn update_seeds(&mut self) {
        if !self.has_other_members {
            return;
        }
        let present: Vec<(u64, Address)> = self.active().map(|node| (node.id, node.address.clone())).collect();
        let (known, has_run) = (self.known_addresses(), !self.shared.former_addresses.is_empty());
        let gone: Vec<u64> = self.removed_ids.iter().copied().chain(self.removed).collect();
        for node in self.nodes.iter_mut().filter(|node| present.iter().any(|(id, _)| *id == node.id)) {
            let mut voter_ids = Vec::new();
            let voters = node.file.cluster_list("first_voters").into_iter().filter_map(|voter| {
                let Some((id, address)) =
                    voter.split_once('@').and_then(|(id, rest)| Some((id.parse().ok()?, rest)))
                else {
                    return Some(voter);
                };
                let found = present.iter().find(|(own, _)| *own == id);
                voter_ids.extend(found.map(|_| id));
                match found {
                    Some((_, now)) if is_among(address, &known) => Some(format!("{id}@{now}")),
                    None if gone.contains(&id) => None,
                    _ => Some(voter),
                }
            });
            let voters: Vec<String> = voters.collect();
            node.file.set_cluster_list("first_voters", &voters);
            // A founder waits for all its seeds, and the added nodes may be started only after the first ones. Its other
            // voters keep it from founding twice.
            if !has_run && voter_ids.len() > 1 && voter_ids[0] == node.id {
                continue;
            }
            let others = present.iter().filter(|(id, _)| *id != node.id && !voter_ids.contains(id));
            let seeds = replaced(&node.file.cluster_list("seeds"), &known, others.map(|(_, address)| address));
            node.file.set_cluster_list("seeds", &seeds);
        }
    }

    /// Plans the changes to the profiles in the folder, and to those in `named`.
    pub(in super::super) fn update_profiles(
        &mut self,
        folder: &Folder,
        named: &[PathBuf],
    ) -> Result<(), CliError> {
        let mut own = if self.has_other_members { folder.files("toml")? } else { Vec::new() };
        own.retain(|path| !(self.is_admin_due && path.ends_with(ADMIN_FILE)));
        for path in own.iter().chain(named) {
            let profile = ProfileFile::read(path)?;
            let servers = profile.as_ref().and_then(|profile| self.present_servers(&profile.servers));
            match profile.zip(servers) {
                Some((profile, servers)) if profile.servers == servers => {}
                Some((mut profile, servers)) => {
                    profile.servers = servers;
                    self.profiles.push(profile);
                }
                None if named.contains(path) => {
                    return Err(refused(format!(
                        "{} is no profile with the address of a node in this folder",
                        path.display()
                    )));
                }
                None => {}
            }
        }
        Ok(())
    }

    /// Returns `None` if no server is or was a node, as with a load balancer. Outside clients get external addresses.
    fn present_servers(&self, servers: &[String]) -> Option<Vec<String>> {
        let inside = (self.known_addresses(), self.active().map(|node| node.address.clone()).collect());
        let external: Vec<Address> = self.active().filter_map(PreparedNode::external).collect();
        let former = self.shared.former_external_addresses.iter().filter_map(|text| Address::parse(text));
        let outside = (former.chain(external.iter().cloned()).collect(), external);
        let kinds: [(Vec<Address>, Vec<Address>); 2] = [inside, outside];
        let used = kinds
            .iter()
            .filter(|(known, now)| !now.is_empty() && servers.iter().any(|server| is_among(server, known)));
        used.fold(None, |before: Option<Vec<String>>, (known, now)| {
            Some(replaced(before.as_deref().unwrap_or(servers), known, now.iter()))
        })
    }

    /// Returns the addresses that any node has or had.
    fn known_addresses(&self) -> Vec<Address> {
        let former = self.shared.former_addresses.iter().filter_map(|text| Address::parse(text));
        self.nodes.iter().map(|node| node.address.clone()).chain(former).collect()
    }
}

impl PreparedNode {
    fn external(&self) -> Option<Address> {
        self.file.address("advertise", "grpc_external")
    }
}

fn is_among(text: &str, addresses: &[Address]) -> bool {
    Address::parse(text).is_some_and(|own| addresses.iter().any(|other| other.is_same(&own)))
}

/// Replaces the `known` addresses in a list, and keeps those that somebody has added by hand.
fn replaced<'a>(list: &[String], known: &[Address], present: impl Iterator<Item = &'a Address>) -> Vec<String> {
    list.iter().filter(|text| !is_among(text, known)).cloned().chain(present.map(ToString::to_string)).collect()
}
