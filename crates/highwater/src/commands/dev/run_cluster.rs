//! `highwater dev --nodes N`: runs several nodes until the process receives a stop signal.

use std::net::SocketAddr;
use std::path::absolute;

use highwater_cli::error::CliError;
use highwater_cli::output::{Table, print_text, say};
use tokio::net::UnixStream;

use super::layout::Layout;
use super::local_cluster::{EndedNode, LocalCluster};
use super::start_socket::{StartRequest, StartSocket};
use super::status_line::StatusLine;
use super::{demo, kcat};
use crate::commands::run_node::{StopOn, StopSignals};

pub(super) async fn run(layout: Layout, has_demo: bool) -> Result<(), CliError> {
    let mut signals = StopSignals::new(StopOn::Signal).map_err(CliError::Start)?;
    let mut cluster = LocalCluster::lock(layout)?;
    let data = cluster.layout().data().to_path_buf();
    let socket = StartSocket::listen(&data)
        .map_err(|cause| cluster.layout().failed("listen on a socket in", data.clone(), cause))?;
    let started = tokio::select! {
        started = cluster.start_all() => started.and_then(|()| print_text(&banner(&cluster))).map(|()| true),
        // The user stopped the command before all nodes were ready.
        () = signals.received() => Ok(false),
    };
    let outcome = match started {
        Ok(true) => {
            let layout = cluster.layout();
            let _status = StatusLine::show(layout.ids().map(|node| layout.http(node)).collect());
            let demo = demo::run(has_demo, layout.servers());
            tokio::select! {
                ended = supervise(&mut cluster, &socket, &mut signals) => ended,
                never = demo => match never {},
            }
        }
        Ok(false) => Ok(()),
        Err(error) => Err(error),
    };
    say("stopping; press Ctrl-C again to stop immediately");
    let is_killed = tokio::select! {
        () = cluster.stop() => false,
        () = signals.received() => true,
    };
    if is_killed {
        cluster.kill();
        drop(socket);
        std::process::exit(highwater_types::exit_code::INTERRUPTED);
    }
    say("stopped");
    outcome
}

/// Reports nodes that exit and starts nodes on request. Returns when this process receives a stop signal.
async fn supervise(
    cluster: &mut LocalCluster,
    socket: &StartSocket,
    signals: &mut StopSignals,
) -> Result<(), CliError> {
    loop {
        tokio::select! {
            ended = cluster.ended() => say(&exit_message(cluster, &ended)),
            connection = socket.accept() => {
                let stream = connection.map_err(CliError::Start)?;
                tokio::select! {
                    () = answer(cluster, stream) => {}
                    () = signals.received() => return Ok(()),
                }
            }
            () = signals.received() => return Ok(()),
        }
    }
}

/// Handles a request to start a node.
async fn answer(cluster: &mut LocalCluster, stream: UnixStream) {
    let Some(request) = StartRequest::read(stream).await else { return };
    let node = request.node;
    match cluster.start(node).await {
        Ok(pid) => {
            say(&format!("node {node} was started again"));
            request.answer(Ok(pid)).await;
        }
        Err(error) => request.answer(Err(error.to_string())).await,
    }
}

/// Describes how a node's process exited and how to restart the node.
fn exit_message(cluster: &LocalCluster, ended: &EndedNode) -> String {
    let layout = cluster.layout();
    format!(
        "{}\n  start it again with: highwater dev start {} --data {}",
        cluster.explain(ended),
        ended.node,
        layout.data().display()
    )
}

/// Lists the addresses and logs of all nodes, followed by commands to try next.
fn banner(cluster: &LocalCluster) -> String {
    let layout = cluster.layout();
    let mut nodes = Table::new(&["  NODE", "GRPC", "KAFKA", "AMQP", "HTTP", "LOG"]);
    for node in layout.ids() {
        let (grpc, http, log) = (layout.grpc(node), layout.http(node), layout.log(node));
        let shown = |address: Option<&SocketAddr>| {
            address.map_or_else(|| "port in use".to_owned(), ToString::to_string)
        };
        nodes.row(vec![
            format!("  {node}"),
            grpc.to_string(),
            shown(cluster.kafka().get(&node)),
            shown(cluster.amqp().get(&node)),
            format!("http://{http}/readyz"),
            log.display().to_string(),
        ]);
    }
    let (count, data) = (layout.nodes(), layout.data().display());
    let replicas = count.min(3);
    let running = if count == 1 {
        "1 node; Ctrl-C stops it".to_owned()
    } else {
        format!("{count} nodes; Ctrl-C stops them")
    };
    let kcat = || cluster.kafka().values().next().map(|kafka| kcat(*kafka)).unwrap_or_default();
    let (access, use_it) = match layout.secrets() {
        Some(secrets) => (
            format!("HIGHWATER_PROFILE={}/admin.toml", absolute(&secrets).unwrap_or(secrets).display()),
            "\n  highwater user create ada --read first --write first --out ada.toml\
             \n  echo 'hello, log' | highwater produce first --profile ada.toml\
             \n  highwater console"
                .to_owned(),
        ),
        None => (format!("HIGHWATER_SERVER={}", layout.servers().join(",")), kcat()),
    };
    // Do not suggest killing a single node, because no other node could take over.
    let kill_one = match count {
        1 => String::new(),
        _ => format!(
            "\n  highwater dev kill {count} --data {data}\
             \n  highwater cluster status\
             \n  highwater dev start {count} --data {data}"
        ),
    };
    format!(
        "highwater {} runs {running}\n\n{}\n\
         Open the console: http://{}/\n\n\
         Try, in another terminal:\n\
         \n  export {access}\
         \n  highwater topic create first --partitions 4 --replication-factor {replicas}\
         {use_it}\
         \n  highwater cluster status{kill_one}\n",
        env!("CARGO_PKG_VERSION"),
        nodes.render(),
        layout.http(1),
    )
}
