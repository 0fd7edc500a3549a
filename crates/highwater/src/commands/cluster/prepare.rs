//! `highwater cluster prepare`: writes the configuration and certificates of a cluster's nodes.
//!
//! ```text
//! highwater-secrets/
//! ├── ca.pem          certificate of the cluster's authority
//! ├── ca.key          its private key, which no node needs
//! ├── admin.toml      profile of the administrator
//! └── node-1.toml     configuration of node 1, with its certificate and private key
//! ```
//!
//! The authority's files are never overwritten. In the nodes' files, `--renew` replaces only the certificates.
//! `--admin`, `--add` and `--renew` replace `admin.toml`.

use std::fs;
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::print_text;
use highwater_server::{
    AMQP_PORT, Authority, GRPC_PORT, Issued, KAFKA_EXTERNAL_PORT, KAFKA_PORT, MANAGEMENT_PORT,
};
use highwater_types::NodeId;

/// Name of the administrator, who has all permissions.
const ADMIN: &str = "admin";
/// Prefix of the line at which the certificates begin in a node's configuration. `--renew` replaces everything
/// from this line to the end of the `[tls]` section.
const CERTIFICATES: &str = "# The certificates. `highwater cluster prepare --renew` replaces";
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Default validity of new certificates, in days.
const DAYS: u32 = 730;
/// Maximum number of nodes in `cluster.first_voters`.
const FIRST_VOTERS_MAX: usize = 5;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater cluster prepare node-1.example.com node-2.example.com node-3.example.com",
    "highwater cluster prepare --add node-4.example.com       # one more node, later",
    "highwater cluster prepare --renew                        # before the certificates expire",
    "highwater cluster prepare --admin                        # if admin.toml was lost",
))]
pub(crate) struct PrepareArgs {
    /// Host name or IP address of each node. The node's first port is 7400 unless you specify another one. The
    /// node also uses the next two ports, or the next four if you specify the first one
    #[arg(value_name = "HOST[:PORT]", required_unless_present_any = ["renew", "admin"])]
    hosts: Vec<String>,
    /// Address of each node for clients outside its network, in the order of the nodes. It must lead to the node's first port.
    /// Kafka clients use port 9094, or the given port plus 3, which must lead to the node's listen.kafka_external
    #[arg(long, value_name = "HOST[:PORT],…", value_delimiter = ',', requires = "hosts")]
    external: Vec<String>,
    /// Write files for additional nodes of a cluster that has already been prepared
    #[arg(long, conflicts_with_all = ["renew", "admin"])]
    add: bool,
    /// Replace the certificates in all files, without other changes
    #[arg(long, conflicts_with_all = ["admin", "hosts"])]
    renew: bool,
    /// Write a new profile for the administrator
    #[arg(long, conflicts_with = "hosts")]
    admin: bool,
    /// Directory for the files
    #[arg(long, value_name = "DIR", default_value = "highwater-secrets")]
    out: PathBuf,
    /// Data directory of the nodes
    #[arg(long, value_name = "DIR", default_value = "/var/lib/highwater")]
    data_dir: PathBuf,
    /// How many days the new certificates are valid
    #[arg(long, value_name = "DAYS", default_value_t = DAYS, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

/// A node with its id, host and gRPC port.
#[derive(Debug, Clone, PartialEq, Eq)]
struct PlannedNode {
    id: NodeId,
    host: String,
    port: u16,
    /// How clients outside the node's network reach it.
    external: Option<Box<Self>>,
}

pub(crate) fn run(args: &PrepareArgs) -> Result<(), CliError> {
    let folder = Folder { path: args.out.clone(), expires_at: SystemTime::now() + DAY * args.days };
    match args {
        PrepareArgs { renew: true, .. } => renew(&folder),
        PrepareArgs { admin: true, .. } => {
            let authority = folder.authority()?;
            folder.write_admin(&authority, &folder.servers()?)?;
            print_text(&format!("wrote {}\n", folder.file("admin.toml").display()))
        }
        PrepareArgs { add: true, .. } => add(&folder, args),
        _ => create(&folder, args),
    }
}

/// Writes the files for a cluster that `highwater dev` runs on this machine. `dev` passes most settings as
/// flags, and the nodes' files contain the rest.
pub(crate) fn prepare_local(path: PathBuf, servers: &[String]) -> Result<(), CliError> {
    let folder = Folder { path, expires_at: SystemTime::now() + DAY * DAYS };
    let authority = folder.create_authority()?;
    for node in plan_nodes(servers, 1)? {
        let advertise = format!("[advertise]\ngrpc = \"{}\"\n\n", node.grpc());
        folder.write_node(&authority, &node, &advertise)?;
    }
    folder.write_admin(&authority, servers)
}

fn create(folder: &Folder, args: &PrepareArgs) -> Result<(), CliError> {
    let nodes = plan_with_external(args, 1)?;
    let servers: Vec<String> = nodes.iter().map(PlannedNode::grpc).collect();
    // Succeed without changes, because scripts may run this command repeatedly for the same nodes.
    if folder.file("ca.key").exists() && folder.servers()? == servers {
        return print_text(&format!("{} already has the files of these nodes\n", args.out.display()));
    }
    let authority = folder.create_authority()?;
    // Use an odd number of voters: one more would not let the cluster survive any more failures.
    let voters = nodes.len().min(FIRST_VOTERS_MAX);
    let voters = &nodes[..voters - usize::from(voters.is_multiple_of(2))];
    let list: Vec<String> = voters.iter().map(|node| format!("\"{}@{}\"", node.id, node.grpc())).collect();
    let found = format!("first_voters = [{}]", list.join(", "));
    let seeds = seeds(voters.iter().map(PlannedNode::grpc));
    for node in &nodes {
        let cluster = if voters.contains(node) { &found } else { &seeds };
        folder.write_node(
            &authority,
            node,
            &node.configuration(cluster, &data_directory(args, &nodes, node)),
        )?;
    }
    folder.write_admin(&authority, &servers)?;
    let path = args.out.display();
    let files = nodes.iter().map(|node| format!("  {path}/node-{}.toml  for {}\n", node.id, node.host));
    print_text(&format!(
        "wrote certificates for {} nodes, valid for {} days\n{}  {path}/admin.toml   for you\n\
         \nCopy each node's file to its machine as /etc/highwater/highwater.toml, readable only by the node's user, and \
         start the nodes:\n\
         \n  highwater serve --config /etc/highwater/highwater.toml\n\
         \nThen use the cluster from here:\n\
         \n  export HIGHWATER_PROFILE={path}/admin.toml\
         \n  highwater cluster status --wait healthy\n\
         \nKeep {path}/ca.key in a safe place: anyone who has it can create valid certificates for \
         any node or user. The nodes do not need it.\n",
        nodes.len(),
        args.days,
        files.collect::<String>(),
    ))
}

fn add(folder: &Folder, args: &PrepareArgs) -> Result<(), CliError> {
    let authority = folder.authority()?;
    let last = folder.node_files()?.into_iter().map(|(id, _)| id).max().unwrap_or(0);
    let nodes = plan_with_external(args, last + 1)?;
    let mut servers = folder.servers()?;
    let seeds = seeds(servers.iter().cloned());
    for node in &nodes {
        folder.write_node(
            &authority,
            node,
            &node.configuration(&seeds, &data_directory(args, &nodes, node)),
        )?;
    }
    servers.extend(nodes.iter().map(PlannedNode::grpc));
    folder.write_admin(&authority, &servers)?;
    let names = nodes.iter().map(|node| format!("  {}\n", folder.node_file(node.id.0).display()));
    print_text(&format!(
        "wrote\n{}Start each node with its file. It joins the cluster automatically, and `highwater cluster status` \
         shows how replicas move to it.\n",
        names.collect::<String>()
    ))
}

/// Replaces the certificates in the files of all nodes and in the administrator's profile.
fn renew(folder: &Folder) -> Result<(), CliError> {
    let authority = folder.authority()?;
    let files = folder.node_files()?;
    for (id, path) in &files {
        let text = fs::read_to_string(path).map_err(|cause| CliError::Secrets { path: path.clone(), cause })?;
        let rejected = |reason: &str| CliError::Secrets {
            path: path.clone(),
            cause: io::Error::new(io::ErrorKind::InvalidData, reason.to_owned()),
        };
        let (kept, replaced) = text.split_once(CERTIFICATES).ok_or_else(|| {
            rejected("the line that marks the start of the certificates is missing, so they cannot be replaced")
        })?;
        let hosts = advertised_hosts(kept);
        if hosts.is_empty() {
            return Err(rejected("it has no advertise.grpc"));
        }
        let issued = authority.issue_for_node(NodeId(*id), &hosts, folder.expires_at);
        let issued = issued.map_err(|error| folder.failed(&path.display().to_string(), &error))?;
        let certificates = certificates(&authority, &issued);
        write_secret(path, &format!("{kept}{certificates}{}", sections_after_tls(replaced)))
            .map_err(|cause| CliError::Secrets { path: path.clone(), cause })?;
    }
    folder.write_admin(&authority, &folder.servers()?)?;
    print_text(&format!(
        "renewed the certificates of {} nodes and of the administrator\n\
         Copy each node's file to its machine again. A running node notices within ten seconds: no restart is needed.\n",
        files.len()
    ))
}

/// Returns the text after the section `[tls]`, including any comments directly above the next section.
fn sections_after_tls(text: &str) -> &str {
    let mut begin = None;
    let mut position = 0;
    for line in text.split_inclusive('\n') {
        if line.starts_with('[') && !line.starts_with("[tls]") {
            return &text[begin.unwrap_or(position)..];
        }
        match line.trim_end().is_empty() || line.starts_with('#') {
            true => _ = begin.get_or_insert(position),
            false => begin = None,
        }
        position += line.len();
    }
    ""
}

/// Parses the hosts and assigns consecutive node ids, starting with `first`.
fn plan_nodes(hosts: &[String], first: u64) -> Result<Vec<PlannedNode>, CliError> {
    let mut nodes: Vec<PlannedNode> = Vec::new();
    for (id, text) in (first..).zip(hosts) {
        let invalid = || CliError::InvalidHost { host: text.clone() };
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !host.ends_with(':') && (!host.contains(':') || host.ends_with(']')) => {
                (host, port.parse().ok().filter(|port| (1..=u16::MAX - 5).contains(port)).ok_or_else(invalid)?)
            }
            _ => (text.as_str(), GRPC_PORT),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let is_name = host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':'));
        if host.is_empty() || !is_name || nodes.iter().any(|node| node.host == host && node.port == port) {
            return Err(invalid());
        }
        nodes.push(PlannedNode { id: NodeId(id), host: host.to_owned(), port, external: None });
    }
    Ok(nodes)
}

/// Plans the nodes with their external addresses.
fn plan_with_external(args: &PrepareArgs, first: u64) -> Result<Vec<PlannedNode>, CliError> {
    let (mut nodes, external) = (plan_nodes(&args.hosts, first)?, plan_nodes(&args.external, first)?);
    if !external.is_empty() && external.len() != nodes.len() {
        return Err(CliError::ExternalAddresses { given: external.len(), nodes: nodes.len() });
    }
    nodes.iter_mut().zip(external).for_each(|(node, external)| node.external = Some(Box::new(external)));
    Ok(nodes)
}

/// Returns the node's data directory. Nodes on the same machine get separate directories.
fn data_directory(args: &PrepareArgs, nodes: &[PlannedNode], node: &PlannedNode) -> String {
    let is_shared = nodes.iter().any(|other| other.host == node.host && other != node);
    let directory =
        if is_shared { args.data_dir.join(format!("node-{}", node.id)) } else { args.data_dir.clone() };
    directory.display().to_string()
}

fn seeds(servers: impl Iterator<Item = String>) -> String {
    let quoted: Vec<String> = servers.map(|server| format!("{server:?}")).collect();
    format!("seeds = [{}]", quoted.join(", "))
}

/// Returns a setting of the section `advertise` in a node's configuration.
fn advertised(configuration: &str, key: &str) -> Option<String> {
    let table = toml::de::DeTable::parse(configuration).ok()?;
    let advertised = table.get_ref().get("advertise")?.get_ref().as_table()?;
    advertised.get(key)?.get_ref().as_str().map(str::to_owned)
}

/// Returns the hosts that a node's certificate must name.
fn advertised_hosts(configuration: &str) -> Vec<String> {
    let mut hosts = Vec::new();
    for key in ["grpc", "peer", "kafka", "grpc_external", "kafka_external"] {
        let address = advertised(configuration, key).unwrap_or_default();
        let host = address
            .rsplit_once(':')
            .map(|(host, _)| host.trim_start_matches('[').trim_end_matches(']').to_owned());
        hosts.extend(host.filter(|host| !hosts.contains(host)));
    }
    hosts
}

impl PlannedNode {
    /// Returns the host as written before a port: an IPv6 address is enclosed in brackets.
    fn host_in_address(&self) -> String {
        if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() }
    }

    fn grpc(&self) -> String {
        format!("{}:{}", self.host_in_address(), self.port)
    }

    /// Returns the node's configuration without its certificates.
    fn configuration(&self, cluster: &str, data: &str) -> String {
        let Self { id, port, .. } = self;
        let host = self.host_in_address();
        // A node with a loopback address is for local trials and listens only on the loopback interface.
        let listen = match self.host.parse::<IpAddr>() {
            Ok(address) if address.is_loopback() => host.clone(),
            _ if host == "localhost" => "127.0.0.1".to_owned(),
            _ => "0.0.0.0".to_owned(),
        };
        // As with `highwater dev`, use the default ports of Kafka and RabbitMQ unless the user has chosen the node's
        // ports.
        let (kafka, amqp) = if *port == GRPC_PORT { (KAFKA_PORT, AMQP_PORT) } else { (port + 3, port + 4) };
        let management = match *port {
            GRPC_PORT => format!("management = \"{listen}:{MANAGEMENT_PORT}\"\n"),
            _ => String::new(),
        };
        let (listen_external, advertise_external) =
            self.external.as_ref().map_or_else(Default::default, |outside| {
                let listening = if *port == GRPC_PORT { KAFKA_EXTERNAL_PORT } else { port + 5 };
                let told = if outside.port == GRPC_PORT { KAFKA_EXTERNAL_PORT } else { outside.port + 3 };
                let (grpc, host) = (outside.grpc(), outside.host_in_address());
                (
                    format!("kafka_external = \"{listen}:{listening}\"\n"),
                    format!("grpc_external = \"{grpc}\"\nkafka_external = \"{host}:{told}\"\n"),
                )
            });
        format!(
            "# Configuration of node {id}. `highwater serve --example` shows all settings.\n\n\
             [node]\nid = {id}\n\n\
             [data]\ndir = {data:?}\n\n\
             [listen]\ngrpc = \"{listen}:{port}\"\npeer = \"{listen}:{}\"\nhttp = \"{listen}:{}\"\n\
             kafka = \"{listen}:{kafka}\"\n{listen_external}amqp = \"{listen}:{amqp}\"\n{management}\n\
             [advertise]\ngrpc = \"{host}:{port}\"\npeer = \"{host}:{}\"\nkafka = \"{host}:{kafka}\"\n{advertise_external}\n\
             [http]\napi = true\n\n\
             [cluster]\n{cluster}\n\n",
            port + 1,
            port + 2,
            port + 1,
        )
    }
}

/// Returns the part of a node's configuration that contains its certificate and private key.
fn certificates(authority: &Authority, issued: &Issued) -> String {
    let Issued { certificate, key } = issued;
    format!(
        "{CERTIFICATES} this section.\n[tls]\nca = '''\n{}'''\ncertificate = '''\n{certificate}'''\nkey = '''\n{key}'''\n",
        authority.certificate()
    )
}

/// The directory that contains the files.
struct Folder {
    path: PathBuf,
    /// Expiry time of new certificates.
    expires_at: SystemTime,
}

impl Folder {
    fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    fn node_file(&self, id: u64) -> PathBuf {
        self.file(&format!("node-{id}.toml"))
    }

    /// Creates the directory and the cluster's certificate authority.
    fn create_authority(&self) -> Result<Authority, CliError> {
        let created = fs::DirBuilder::new().mode(0o700).recursive(true).create(&self.path);
        created.map_err(|cause| CliError::Secrets { path: self.path.clone(), cause })?;
        let authority =
            Authority::create("Highwater cluster").map_err(|error| self.failed("ca.pem", &error))?;
        self.write_new("ca.pem", authority.certificate())?;
        self.write_new("ca.key", &authority.key())?;
        Ok(authority)
    }

    /// Loads the certificate authority from the existing files.
    fn authority(&self) -> Result<Authority, CliError> {
        let read = |name| {
            let path = self.file(name);
            fs::read_to_string(&path).map_err(|cause| CliError::Secrets { path, cause })
        };
        Authority::open(&read("ca.pem")?, &read("ca.key")?).map_err(|error| self.failed("ca.key", &error))
    }

    /// Returns the files of all nodes, by node id.
    fn node_files(&self) -> Result<Vec<(u64, PathBuf)>, CliError> {
        let failed = |cause| CliError::Secrets { path: self.path.clone(), cause };
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
            let id = name.strip_prefix("node-").and_then(|name| name.strip_suffix(".toml"));
            if let Some(id) = id.and_then(|id| id.parse().ok()) {
                files.push((id, path));
            }
        }
        files.sort();
        Ok(files)
    }

    /// Returns the gRPC addresses of all nodes.
    fn servers(&self) -> Result<Vec<String>, CliError> {
        let mut servers = Vec::new();
        for (_, path) in self.node_files()? {
            let text = fs::read_to_string(&path).map_err(|cause| CliError::Secrets { path, cause })?;
            servers.extend(advertised(&text, "grpc"));
        }
        Ok(servers)
    }

    fn write_node(
        &self,
        authority: &Authority,
        node: &PlannedNode,
        configuration: &str,
    ) -> Result<(), CliError> {
        let name = format!("node-{}.toml", node.id);
        let issued = authority.issue_for_node(node.id, &advertised_hosts(configuration), self.expires_at);
        let issued = issued.map_err(|error| self.failed(&name, &error))?;
        self.write_new(&name, &format!("{configuration}{}", certificates(authority, &issued)))
    }

    /// Writes the administrator's profile, with a new certificate. Replaces an existing one.
    fn write_admin(&self, authority: &Authority, servers: &[String]) -> Result<(), CliError> {
        let issued = authority.issue_for_user(ADMIN, self.expires_at);
        let Issued { certificate, key } = issued.map_err(|error| self.failed("admin.toml", &error))?;
        let servers: Vec<String> = servers.iter().map(|server| format!("{server:?}")).collect();
        let text = format!(
            "# Profile for `highwater --profile` and HIGHWATER_PROFILE. It gives full access to the cluster.\n\
             servers = [{}]\nca = '''\n{}'''\ncertificate = '''\n{certificate}'''\nkey = '''\n{key}'''\n",
            servers.join(", "),
            authority.certificate()
        );
        let path = self.file("admin.toml");
        write_secret(&path, &text).map_err(|cause| CliError::Secrets { path, cause })
    }

    fn write_new(&self, name: &str, text: &str) -> Result<(), CliError> {
        let path = self.file(name);
        let written = open_secret(fs::OpenOptions::new().create_new(true), &path);
        let written = written.and_then(|mut file| file.write_all(text.as_bytes()));
        written.map_err(|cause| CliError::Secrets { path, cause })
    }

    fn failed(&self, name: &str, error: &impl ToString) -> CliError {
        CliError::Secrets { path: self.file(name), cause: io::Error::other(error.to_string()) }
    }
}

/// Replaces the file atomically, so that it never contains partial text.
fn write_secret(path: &Path, text: &str) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = open_secret(fs::OpenOptions::new().create(true).truncate(true), &new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(new, path)
}

/// Opens a file that only its owner can read.
fn open_secret(options: &mut fs::OpenOptions, path: &Path) -> io::Result<fs::File> {
    options.write(true).mode(0o600).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewed_certificates_leave_the_sections_after_them() {
        let tls = "\n[tls]\nca = '''\n-----BEGIN\nabc\n'''\nkey = \"k\"\n";
        for after in
            ["", "\n# Logins\n[oidc]\nissuer = \"a\"\n\n[log]\nlevel = \"warn\"\n", "[log]\nlevel = \"warn\""]
        {
            assert_eq!(sections_after_tls(&format!("{tls}{after}")), after);
        }
    }

    #[test]
    fn hosts_may_have_ports_and_must_differ() {
        let plan = |hosts: &[&str]| {
            plan_nodes(&hosts.iter().map(|host| (*host).to_owned()).collect::<Vec<_>>(), 1)
                .map(|nodes| nodes.iter().map(PlannedNode::grpc).collect::<Vec<_>>())
        };
        assert_eq!(plan(&["a", "b:9000", "10.0.0.1"]).expect("valid"), ["a:7400", "b:9000", "10.0.0.1:7400"]);
        assert_eq!(plan(&["::1", "[::1]:9000"]).expect("valid"), ["[::1]:7400", "[::1]:9000"]);
        for wrong in [&["a", "a"][..], &["a:x"], &["a:0"], &["a:65535"], &["a b"], &[""], &["a/b"]] {
            assert!(matches!(plan(wrong), Err(CliError::InvalidHost { .. })), "{wrong:?}");
        }
    }
}
