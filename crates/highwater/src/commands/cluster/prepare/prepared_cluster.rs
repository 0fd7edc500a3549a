//! The nodes in a folder, and the changes that a call makes to them. Nothing is written before [`PreparedCluster::write`].

mod membership;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use highwater_cli::error::CliError;
use highwater_server::{Authority, Issued};
use highwater_types::NodeId;

use super::address::Address;
use super::folder::{ADMIN_FILE, Folder};
use super::kubernetes::Release;
use super::node_file::NodeFile;
use super::profile_file::ProfileFile;
use super::shared_settings::SharedSettings;

/// Name of the administrator, who has all permissions.
const ADMIN: &str = "admin";
const SHARED_FILE: &str = "cluster.toml";
const SECRET_FILE: &str = "secret.yaml";
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Maximum number of nodes in `cluster.first_voters`.
const FIRST_VOTERS_MAX: usize = 5;
/// The chart's default.
const PODS: u64 = 3;

#[derive(Default)]
pub(super) struct PreparedCluster {
    /// Ordered by id.
    nodes: Vec<PreparedNode>,
    shared: SharedSettings,
    /// Whether the administrator's profile must be written anew.
    is_admin_due: bool,
    needs_restart: bool,
    /// The ids of the nodes that earlier calls have removed.
    removed_ids: Vec<u64>,
    /// The node that this call removes.
    removed: Option<u64>,
    /// Whether this call adds, moves or removes nodes of a cluster that was prepared before.
    has_other_members: bool,
    /// Those with new addresses.
    profiles: Vec<ProfileFile>,
}

struct PreparedNode {
    id: u64,
    address: Address,
    file: NodeFile,
    is_new: bool,
    /// Whether it needs a new certificate.
    is_due: bool,
}

/// What a call has changed.
pub(super) struct Written {
    /// Names of the files, each with its purpose.
    pub(super) files: Vec<(String, String)>,
    /// The profiles that got new addresses, and nothing else.
    pub(super) profiles: Vec<PathBuf>,
    /// Whether there is any new certificate.
    pub(super) has_issued: bool,
    pub(super) release: Option<Release>,
    /// Whether the cluster is new.
    pub(super) is_new: bool,
    /// Whether a node that may be running has a new certificate.
    pub(super) has_renewed: bool,
    /// Whether such a node has a new address.
    pub(super) needs_restart: bool,
    /// Whether the authority's key was moved to its own folder.
    pub(super) has_moved_key: bool,
}

impl Written {
    /// Returns the path of each file, with its purpose.
    pub(super) fn paths(&self, folder: &Path) -> impl Iterator<Item = (String, &str)> {
        let files = self
            .files
            .iter()
            .map(move |(name, purpose)| (folder.join(name).display().to_string(), purpose.as_str()));
        files.chain(
            self.profiles
                .iter()
                .map(|path| (path.display().to_string(), "a profile, with the present addresses")),
        )
    }
}

impl PreparedCluster {
    pub(super) fn read(folder: &Folder) -> Result<Self, CliError> {
        let mut cluster =
            Self { is_admin_due: !folder.has_admin(), removed_ids: folder.removed_ids()?, ..Self::default() };
        if let Some(text) = folder.read(SHARED_FILE)? {
            let unreadable = || folder.refused(SHARED_FILE, "it is malformed; mend it, or delete it");
            cluster.shared = SharedSettings::parse(&text).ok_or_else(unreadable)?;
        }
        for id in folder.node_ids()? {
            let file = NodeFile(folder.read(&file_name(id))?.unwrap_or_default());
            let unreadable =
                || folder.refused(&file_name(id), "it is not valid TOML, or has no advertise.grpc");
            let address = file.address("advertise", "grpc").ok_or_else(unreadable)?;
            cluster.nodes.push(PreparedNode { id, address, file, is_new: false, is_due: false });
        }
        Ok(cluster)
    }

    /// Returns new nodes whose files have only their addresses.
    pub(super) fn local(addresses: &[Address]) -> Self {
        let nodes =
            (1..).zip(addresses).map(|(id, address)| PreparedNode::new(id, address, NodeFile::bare(address)));
        Self { nodes: nodes.collect(), is_admin_due: true, ..Self::default() }
    }

    /// Returns the hosts of the release's pods.
    pub(super) fn set_release(&mut self, release: Release, pods: Option<u8>) -> Result<Vec<String>, CliError> {
        if let Some(other) = self.nodes.iter().find(|node| node.address.host != release.host(node.id)) {
            return Err(refused(format!(
                "node {} is {}, which is no pod of {release}; prepare another cluster with --out DIR",
                other.id, other.address.host
            )));
        }
        let known = self.active().last().map(|node| node.id);
        let pods = pods.map(u64::from).or(known).unwrap_or(PODS);
        if self.shared.release.is_none() {
            self.renew();
        }
        self.set_pods(release.clone(), pods);
        Ok((1..=pods).map(|node| release.host(node)).collect())
    }

    fn set_pods(&mut self, release: Release, pods: u64) {
        if let Some((_, before)) = self.shared.release.replace((release, pods)) {
            self.is_admin_due |= before != pods;
            self.has_other_members |= before != pods;
            // The cluster has revoked the certificate of a node that it has removed.
            self.nodes
                .iter_mut()
                .filter(|node| (before + 1..=pods).contains(&node.id))
                .for_each(|node| node.is_due = true);
        }
    }

    /// Adds those of the nodes that are unknown. `founds` says that the cluster does not exist yet.
    pub(super) fn add_nodes(
        &mut self,
        addresses: &[Address],
        may_add: bool,
        founds: bool,
        data: &Path,
    ) -> Result<(), CliError> {
        let is_start = self.nodes.iter().zip(addresses).all(|(node, address)| node.address.is_same(address));
        for address in addresses {
            let id = match self.find(address) {
                Some(known) => known.id,
                None if !may_add || (founds && !is_start) => {
                    return Err(refused(format!(
                        "{address} is not among the nodes in this folder; use --add to add it, --renew for new \
                         certificates, or --out DIR to prepare another cluster"
                    )));
                }
                None => self.add_node(address, founds, addresses, data),
            };
            if let Some((release, _)) = self.shared.release.clone().filter(|(_, pods)| *pods < id) {
                self.set_pods(release, id);
            }
        }
        let is_misnamed = |node: &&PreparedNode| {
            self.shared.release.as_ref().is_some_and(|(release, _)| node.address.host != release.host(node.id))
        };
        self.nodes.iter().find(is_misnamed).map_or(Ok(()), |PreparedNode { id, address, .. }| {
            Err(refused(format!(
                "pod {id} would get the file of {}; use --kubernetes with --nodes",
                address.host
            )))
        })
    }

    /// Returns the new id. `named` has all nodes of this call.
    fn add_node(&mut self, address: &Address, founds: bool, named: &[Address], data: &Path) -> u64 {
        let id = self.nodes.last().map(|last| last.id).max(self.removed_ids.last().copied()).unwrap_or(0) + 1;
        self.has_other_members |= !founds;
        // An odd number of voters: one more would not let the cluster survive any more failures.
        let voters = named.len().min(FIRST_VOTERS_MAX);
        let voters = &named[..voters - usize::from(voters.is_multiple_of(2))];
        let quoted = |addresses: Vec<&Address>| addresses.iter().map(ToString::to_string).collect::<Vec<_>>();
        let cluster = if !founds {
            format!(
                "seeds = {:?}",
                quoted(self.active().filter(|node| !node.is_new).map(|node| &node.address).collect())
            )
        } else if voters.contains(address) {
            let voters: Vec<String> =
                (1..).zip(voters).map(|(id, address)| format!("{id}@{address}")).collect();
            format!("first_voters = {voters:?}")
        } else {
            format!("seeds = {:?}", quoted(voters.iter().collect()))
        };
        let mut others = named.iter().chain(self.nodes.iter().map(|node| &node.address));
        let is_shared = others.any(|other| other.host == address.host && other != address);
        let data = if is_shared { data.join(format!("node-{id}")) } else { data.to_owned() };
        let file = NodeFile::new(id, address, &cluster, &data.display().to_string());
        self.nodes.push(PreparedNode::new(id, address, file));
        self.is_admin_due = true;
        id
    }

    /// Refuses another directory for these nodes, or for all if none is named, because they would start without their data.
    pub(super) fn check_data_dir(&self, named: &[Address], data: &Path) -> Result<(), CliError> {
        for node in self
            .nodes
            .iter()
            .filter(|node| named.is_empty() || named.iter().any(|one| one.is_same(&node.address)))
        {
            let known = node.file.get("data", "dir").unwrap_or_default();
            if Path::new(&known) != data && Path::new(&known) != data.join(format!("node-{}", node.id)) {
                return Err(refused(format!(
                    "node {} has its data in {known}; leave --data-dir out, or move the data and edit {}",
                    node.id,
                    file_name(node.id)
                )));
            }
        }
        Ok(())
    }

    /// Without any `external` address, the nodes keep theirs.
    pub(super) fn set_external(&mut self, addresses: &[Address], external: &[Address]) -> Result<(), CliError> {
        if !external.is_empty() && external.len() != addresses.len() {
            return Err(CliError::ExternalAddresses { given: external.len(), nodes: addresses.len() });
        }
        for (address, external) in addresses.iter().zip(external) {
            let node = self.nodes.iter_mut().find(|node| node.address.is_same(address)).expect("it was added");
            let before = node.file.clone();
            let former =
                before.address("advertise", "grpc_external").filter(|former| !former.is_same(external));
            self.shared.former_external_addresses.extend(former.as_ref().map(ToString::to_string));
            node.file.set_external(address, external).ok_or_else(|| {
                let name = file_name(node.id);
                refused(format!(
                    "{name} lacks the section [listen] or [advertise]; set its external addresses by hand"
                ))
            })?;
            node.is_due |= node.file != before;
            self.needs_restart |= node.file != before && !node.is_new;
        }
        let outside: Vec<_> =
            self.active().map(|node| (node, node.file.address("advertise", "grpc_external"))).collect();
        for (node, own) in outside.iter().filter(|(node, _)| node.is_due) {
            let mut others = outside.iter().filter(|(other, _)| other.id != node.id);
            let problem = match own {
                None if node.is_new && others.any(|(_, other)| other.is_some()) => {
                    "needs --external like the other nodes, or outside clients cannot reach its partitions"
                }
                Some(own) if others.any(|(_, other)| other.as_ref() == Some(own)) => {
                    "would have the external address of another node; each needs its own"
                }
                _ => continue,
            };
            return Err(refused(format!("{} {problem}", node.address)));
        }
        Ok(())
    }

    pub(super) fn add_names(&mut self, names: &[String]) {
        for name in names {
            if !self.shared.also_names.contains(name) {
                self.shared.also_names.push(name.clone());
                self.nodes.iter_mut().for_each(|node| node.is_due = true);
            }
        }
    }

    pub(super) fn set_days(&mut self, days: u32) {
        if std::mem::replace(&mut self.shared.days, days) != days {
            self.renew();
        }
    }

    pub(super) fn renew(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.is_due = true);
        self.is_admin_due = true;
    }

    /// Issues the certificates that are due, and writes the files that have changed.
    pub(super) fn write(mut self, folder: &Folder, days: u32, renews_admin: bool) -> Result<Written, CliError> {
        if let Some(node) = self.nodes.iter().find(|node| node.is_due && !node.file.is_renewable()) {
            let reason =
                "the line that marks the start of the certificates is missing, so they cannot be replaced";
            return Err(folder.refused(&file_name(node.id), reason));
        }
        let has_moved_key = folder.move_key()?;
        let (mut files, expires_at) = (Vec::new(), SystemTime::now() + DAY * days);
        let is_admin_due = self.is_admin_due || renews_admin;
        let has_issued = is_admin_due || self.nodes.iter().any(|node| node.is_due);
        // A repeated call needs no key, which its owner may have taken away.
        let authority = has_issued.then(|| folder.authority()).transpose()?;
        // First, so that a call that is interrupted and repeated still knows the former addresses.
        if self.shared != SharedSettings::default() || folder.read(SHARED_FILE)?.is_some() {
            folder.write(SHARED_FILE, &self.shared.text())?;
        }
        let profiles =
            std::mem::take(&mut self.profiles).into_iter().map(ProfileFile::write).collect::<Result<_, _>>()?;
        for node in &mut self.nodes {
            if let Some(authority) = authority.as_ref().filter(|_| node.is_due) {
                let issued = authority.issue_for_node(NodeId(node.id), &node.names(&self.shared), expires_at);
                let issued = issued.map_err(|error| folder.refused(&file_name(node.id), &error.to_string()))?;
                node.file.set_certificates(authority, &issued);
            }
            if folder.write(&file_name(node.id), &node.file.0)? {
                let change = if node.is_due { "" } else { ", with new seeds" };
                files.push((file_name(node.id), format!("for {}{change}", node.address.host)));
            }
        }
        if let Some(authority) = authority.as_ref().filter(|_| is_admin_due) {
            let issued = authority.issue_for_user(ADMIN, expires_at);
            let issued = issued.map_err(|error| folder.refused(ADMIN_FILE, &error.to_string()))?;
            folder.write(ADMIN_FILE, &self.profile(authority, &issued))?;
            files.push((ADMIN_FILE.to_owned(), "for you".to_owned()));
        }
        self.removed.map(|id| folder.retire(&file_name(id))).transpose()?;
        let release = self.shared.release.clone().map(|(release, _)| release);
        if let Some(release) = &release {
            let admin = (ADMIN_FILE.to_owned(), folder.read(ADMIN_FILE)?.unwrap_or_default());
            let mounted = self.active().map(|node| (file_name(node.id), node.file.0.clone())).chain([admin]);
            if folder.write(SECRET_FILE, &release.secret(&mounted.collect::<Vec<_>>()))? {
                files.push((SECRET_FILE.to_owned(), "for Kubernetes".to_owned()));
            }
        }
        Ok(Written {
            files,
            profiles,
            has_issued,
            release,
            is_new: self.nodes.iter().all(|node| node.is_new),
            has_renewed: self.nodes.iter().any(|node| node.is_due && !node.is_new),
            needs_restart: self.needs_restart,
            has_moved_key,
        })
    }

    fn profile(&self, authority: &Authority, Issued { certificate, key }: &Issued) -> String {
        let servers: Vec<String> = self.active().map(|node| node.address.to_string()).collect();
        format!(
            "# Profile for `highwater --profile` and HIGHWATER_PROFILE. It gives full access to the cluster.\n\
             servers = {servers:?}\nca = '''\n{}'''\ncertificate = '''\n{certificate}'''\nkey = '''\n{key}'''\n",
            authority.certificate()
        )
    }

    fn find(&self, address: &Address) -> Option<&PreparedNode> {
        self.nodes.iter().find(|node| node.address.is_same(address))
    }

    /// Leaves out the nodes beyond the release's number of pods.
    fn active(&self) -> impl Iterator<Item = &PreparedNode> {
        self.nodes.iter().filter(|node| self.shared.release.as_ref().is_none_or(|(_, pods)| node.id <= *pods))
    }
}

impl PreparedNode {
    fn new(id: u64, address: &Address, file: NodeFile) -> Self {
        Self { id, address: address.clone(), file, is_new: true, is_due: true }
    }

    /// Returns the names for its certificate.
    fn names(&self, shared: &SharedSettings) -> Vec<String> {
        let of_release = shared.release.iter().flat_map(|(release, _)| release.other_names(self.id));
        let mut names = Vec::new();
        for name in self.file.hosts().chain(shared.also_names.iter().cloned()).chain(of_release) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }
}

fn file_name(node: u64) -> String {
    format!("node-{node}.toml")
}

fn refused(reason: String) -> CliError {
    CliError::NotPrepared { reason }
}
