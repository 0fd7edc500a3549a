//! Owns the sockets of a [process](crate::process) that runs outside turmoil. Like a real kernel, it goes on accepting
//! connections and receiving bytes while the process is paused.

use std::io;
use std::net::SocketAddr;

use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::sync::{Mutex, mpsc, oneshot};
use turmoil::net::{TcpListener, TcpStream};

/// More than a node receives on one connection during a pause.
const SOCKET_BUFFER_BYTES: usize = 64 << 20;

/// The process's end of a connection, and the address of the other machine.
pub(crate) type Socket = (DuplexStream, Option<SocketAddr>);

pub(crate) struct Kernel {
    calls: mpsc::UnboundedSender<Call>,
    pending: Mutex<mpsc::UnboundedReceiver<Call>>,
}

enum Call {
    Listen { port: u16, accepted: mpsc::UnboundedSender<io::Result<Socket>> },
    Connect { host: String, port: u16, connected: oneshot::Sender<io::Result<Socket>> },
}

impl Kernel {
    pub(crate) fn new() -> Self {
        let (calls, pending) = mpsc::unbounded_channel();
        Self { calls, pending: Mutex::new(pending) }
    }

    /// Listens until the receiver is dropped.
    pub(crate) fn listen(&self, port: u16) -> mpsc::UnboundedReceiver<io::Result<Socket>> {
        let (accepted, sockets) = mpsc::unbounded_channel();
        self.call(Call::Listen { port, accepted });
        sockets
    }

    pub(crate) async fn connect(&self, host: &str, port: u16) -> io::Result<Socket> {
        let (connected, socket) = oneshot::channel();
        self.call(Call::Connect { host: host.to_owned(), port, connected });
        socket.await.expect("a process does not outlive its machine")
    }

    fn call(&self, call: Call) {
        assert!(self.calls.send(call).is_ok(), "the kernel keeps the receiver");
    }

    /// The program of the machine's host.
    pub(crate) async fn run(&self) {
        let mut pending = self.pending.lock().await;
        while let Some(call) = pending.recv().await {
            match call {
                // A killed process has left this call behind, and its successor needs the port.
                Call::Listen { accepted, .. } if accepted.is_closed() => {}
                Call::Listen { port, accepted } => drop(tokio::spawn(accept(port, accepted))),
                Call::Connect { host, port, connected } => drop(tokio::spawn(async move {
                    let _ = connected.send(TcpStream::connect((host.as_str(), port)).await.map(relay));
                })),
            }
        }
    }
}

async fn accept(port: u16, accepted: mpsc::UnboundedSender<io::Result<Socket>>) {
    let listener = TcpListener::bind(("0.0.0.0", port)).await.expect("a machine has one process");
    loop {
        tokio::select! {
            biased;
            () = accepted.closed() => return,
            next = listener.accept() => drop(accepted.send(next.map(|(stream, _)| relay(stream)))),
        }
    }
}

fn relay(mut stream: TcpStream) -> Socket {
    let ((mut ours, theirs), peer) = (duplex(SOCKET_BUFFER_BYTES), stream.peer_addr().ok());
    // After an error, both sides see the end of the connection.
    tokio::spawn(async move { copy_bidirectional(&mut stream, &mut ours).await });
    (theirs, peer)
}
