//! `highwater cluster prepare`: writes the configuration and certificates of a cluster's nodes.
//!
//! Each call reads the folder, changes it in memory, and writes only once all arguments are accepted. Repeating a call
//! changes nothing, except with `--renew` and `--admin`. The authority is never replaced, and in a node's file only the
//! certificates and addresses are.

mod address;
mod folder;
mod kubernetes;
mod node_file;
mod prepared_cluster;
mod profile_file;
mod shared_settings;

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{print_json, print_text};
use serde_json::json;

use self::address::{Address, certified_name};
use self::folder::Folder;
use self::kubernetes::Release;
use self::prepared_cluster::{PreparedCluster, Written};

/// Default validity of new certificates, in days.
const DAYS: u32 = 730;
const DATA_DIR: &str = "/var/lib/highwater";

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater cluster prepare node-1.example.com node-2.example.com node-3.example.com",
    "highwater cluster prepare --add node-4.example.com       # one more node, later",
    "highwater cluster prepare --move 3 new-3.example.com     # another machine for node 3",
    "highwater cluster prepare --remove 1                     # after `highwater node remove 1`",
    "highwater cluster prepare --kubernetes highwater.default # for the Helm chart",
    "highwater cluster prepare --renew                        # before the certificates expire",
    "highwater cluster prepare --admin                        # if admin.toml was lost",
))]
#[command(group = ArgGroup::new("named").args(["hosts", "kubernetes"]))]
pub(crate) struct PrepareArgs {
    /// Host name or IP address of each node. By default, the node uses the ports 7400 to 7402, and the usual ports of
    /// Kafka and RabbitMQ. With HOST:PORT, the node uses PORT to PORT+4 instead
    #[arg(value_name = "HOST[:PORT]", required_unless_present_any = ["renew", "admin", "kubernetes", "remove", "also_profile"])]
    hosts: Vec<String>,
    /// Prepare the pods of this release of the Helm chart instead, and write their Secret to secret.yaml
    #[arg(long, value_name = "RELEASE.NAMESPACE", value_parser = Release::parse, conflicts_with_all = ["add", "renew", "admin", "data_dir"])]
    kubernetes: Option<Release>,
    /// Number of pods [default: 3, or the number of the last call]
    #[arg(long, value_name = "N", requires = "kubernetes", conflicts_with_all = ["hosts", "renew", "admin"], value_parser = clap::value_parser!(u8).range(1..))]
    nodes: Option<u8>,
    /// Address of each node for clients outside its network, in the order of the nodes. The address must reach the
    /// node's first port. Kafka clients use port 9094, or the given port plus 3, which must lead to the node's
    /// listen.kafka_external
    #[arg(long, value_name = "HOST[:PORT],…", value_delimiter = ',', requires = "named", conflicts_with_all = ["renew", "admin"])]
    external: Vec<String>,
    /// Further names for the certificates of all nodes, such as that of a load balancer. Later calls keep them
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_parser = certified_name, conflicts_with = "admin")]
    also_name: Vec<String>,
    /// Write files for additional nodes of a cluster that has already been prepared. A known host keeps its id
    #[arg(long, conflicts_with_all = ["renew", "admin"])]
    add: bool,
    /// Move this node to HOST. Changes the address in its file and certificate, in the seeds of the other nodes,
    /// and in the profiles
    #[arg(long = "move", value_name = "NODE", requires = "hosts", conflicts_with_all = ["add", "renew", "admin", "kubernetes"])]
    moved: Option<u64>,
    /// Take a node that has left the cluster out of the seeds and the profiles
    #[arg(long, value_name = "NODE", conflicts_with_all = ["named", "moved", "add", "renew", "admin"])]
    remove: Option<u64>,
    /// Also write the present addresses into this profile; may be repeated. The profiles in --out are always updated
    #[arg(long, value_name = "FILE")]
    also_profile: Vec<PathBuf>,
    /// Replace the certificates in all files, without other changes
    #[arg(long, conflicts_with_all = ["admin", "hosts"])]
    renew: bool,
    /// Write a new profile for the administrator
    #[arg(long, conflicts_with = "hosts")]
    admin: bool,
    /// Directory for the files
    #[arg(long, value_name = "DIR", default_value = "highwater-secrets")]
    out: PathBuf,
    /// Keep ca.key in this directory instead, out of the nodes' reach. Moves it there if necessary
    #[arg(long, value_name = "DIR")]
    authority: Option<PathBuf>,
    /// Data directory of the nodes
    #[arg(long, value_name = "DIR", default_value = DATA_DIR)]
    data_dir: PathBuf,
    /// How many days the new certificates are valid
    #[arg(long, value_name = "DAYS", default_value_t = DAYS, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

pub(crate) fn run(args: &PrepareArgs, format: OutputFormat) -> Result<(), CliError> {
    let folder = Folder::new(args.out.clone(), args.authority.clone());
    let mut cluster = PreparedCluster::read(&folder)?;
    let is_new = !folder.has_admin()
        && (args.kubernetes.is_some() || !args.hosts.is_empty())
        && !args.add
        && args.moved.is_none();
    if !is_new {
        folder.check_authority()?;
    }
    let hosts = match &args.kubernetes {
        Some(release) => cluster.set_release(release.clone(), args.nodes)?,
        None => args.hosts.clone(),
    };
    let hosts = Address::parse_all(&hosts)?;
    if let Some(node) = args.moved {
        cluster.move_node(node, &hosts)?;
    }
    if let Some(node) = args.remove {
        cluster.remove_node(node)?;
    }
    let may_add = is_new || args.add || args.kubernetes.is_some();
    cluster.add_nodes(&hosts, may_add, is_new, &args.data_dir)?;
    if args.data_dir != Path::new(DATA_DIR) {
        cluster.check_data_dir(&hosts, &args.data_dir)?;
    }
    cluster.set_external(&hosts, &Address::parse_all(&args.external)?)?;
    cluster.add_names(&args.also_name);
    cluster.update_seeds();
    cluster.update_profiles(&folder, &args.also_profile)?;
    // With `--add`, `--move` and `--admin`, the days are only for the certificates that they issue.
    if args.renew || (!args.add && !args.admin && args.moved.is_none() && (is_new || args.days != DAYS)) {
        cluster.set_days(args.days);
    }
    if args.renew {
        cluster.renew();
    }
    let written = cluster.write(&folder, args.days, args.admin)?;
    if format == OutputFormat::Json {
        let files: Vec<_> = written.paths(&args.out).map(|(path, _)| path).collect();
        return print_json(&json!({ "written": files, "needs_restart": written.needs_restart }));
    }
    if written.has_moved_key {
        print_text(&format!("moved the authority's key to {}\n", folder.key_path().display()))?;
    }
    print_text(&report(args, &folder, &written))
}

/// Writes the files for a cluster that `highwater dev` runs on this machine. `dev` passes most settings as
/// flags, and the nodes' files contain the rest.
pub(crate) fn prepare_local(path: PathBuf, servers: &[String]) -> Result<(), CliError> {
    let cluster = PreparedCluster::local(&Address::parse_all(servers)?);
    cluster.write(&Folder::new(path, None), DAYS, false).map(drop)
}

/// Says what was written, and what to do with it.
fn report(args: &PrepareArgs, folder: &Folder, written: &Written) -> String {
    let path = args.out.display();
    let width = written.paths(&args.out).map(|(path, _)| path.len() + 2).max().unwrap_or(0);
    let files: String =
        written.paths(&args.out).map(|(path, purpose)| format!("  {path:<width$} {purpose}\n")).collect();
    if files.is_empty() {
        return format!("{path} already has the files of these nodes; --renew replaces their certificates\n");
    }
    let head = match args.renew {
        true => "renewed the certificates of the nodes and of the administrator".to_owned(),
        false => "wrote these files".to_owned(),
    };
    let validity = if written.has_issued {
        format!("; new certificates are valid for {} days", args.days)
    } else {
        String::new()
    };
    let mut text = format!("{head}{validity}\n{files}");
    if let Some(node) = args.moved.filter(|_| written.has_issued) {
        return text
            + &format!(
                "\nCopy each node's file to its machine, and node-{node}.toml to the new one. No other node needs a restart. Then:\n\
             \n  highwater node maintenance {node}\
             \n  # stop node {node} on the old machine, and start it on the new one with an empty data directory\
             \n  highwater cluster status --wait healthy\
             \n  highwater node activate {node}\n"
            );
    } else if let Some(release) = &written.release {
        text += &format!(
            "\nStore the Secret, which the chart's value `secret: {}` names:\n\n  kubectl apply --filename {path}/secret.yaml\n",
            release.secret_name()
        );
    } else if written.is_new {
        text += &format!(
            "\nCopy each node's file to its machine as /etc/highwater/highwater.toml, readable only by the node's user, and \
             start the nodes:\n\
             \n  highwater serve --config /etc/highwater/highwater.toml\n\
             \nThen use the cluster from here:\n\
             \n  export HIGHWATER_PROFILE={path}/admin.toml\
             \n  highwater cluster status --wait healthy\n"
        );
    } else if !args.add && !written.has_issued {
        text += "\nCopy each changed file to where it is used. No node needs a restart.\n";
    } else if !args.admin {
        text += "\nCopy each node's file to its machine. A new node joins the cluster when you start it.\n";
    }
    if written.needs_restart {
        text += "\nA running node needs a restart for its new external address.\n";
    } else if written.has_renewed {
        text += "\nA running node notices a new certificate within ten seconds: no restart is needed.\n";
    }
    if written.is_new {
        text += &format!(
            "\nKeep {} in a safe place: anyone who has it can create valid certificates for any node or user. The nodes \
             do not need it.\n",
            folder.key_path().display()
        );
    }
    text
}
