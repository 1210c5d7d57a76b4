//! Listens on one socket per URL, and serves both HTTP/2 and HTTP/1 on it.
//!
//! ```text
//!   accept --> handshake.rs --> wire.rs --> serve.rs ----------> path --> gRPC service
//!              TLS, or not                  HTTP/2 or HTTP/1            |--> node/server/src/http/mod.rs
//!                                                                       \--> node/server/src/peer/
//! ```

use std::convert::Infallible;
use std::net::{Ipv6Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use http::{Request, Response};
use hyper_util::server::graceful::GracefulShutdown;
use quorate_core::link::TimeoutScale;
pub use quorate_gateway::DrainedBody;
use rustix::io::Errno;
use socket2::{Domain, SockAddr, SockRef, TcpKeepalive, Type};
use tokio::net::{TcpListener, TcpSocket, UnixListener};
use tokio::sync::watch;
use tonic::body::Body;

use super::connections::Connections;
use super::handshake::{Accepts, Handshake};
use super::hosts::Hosts;
use super::origins::{Arrival, Origins};
use super::remote::Remote;
use super::serve::serve_connection;
use super::traffic::Flow;
use crate::metrics::clients::Clients;
use crate::stream::Stream;
use crate::tls::server::SharedServer;
use crate::url::{ListenAddress, Url};

/// Connections that may wait to be accepted.
const BACKLOG: u32 = 1024;
/// The TCP keep-alive interval, as in etcd.
pub const KEEPALIVE: Duration = Duration::from_secs(30);

/// Handles the requests on a port.
pub trait Handler: Clone + Send + Sync + 'static {
    /// The response future. It should be small, because it is moved several times.
    type Future: Future<Output = Result<Response<Body>, Infallible>> + Send;
    /// Handles one request of this client. `flow` is the progress of its connection.
    fn handle(
        &self,
        request: Request<DrainedBody>,
        remote: &Arc<Remote>,
        flow: Flow,
    ) -> Self::Future;
}

/// The settings of a port.
#[derive(Clone)]
pub struct Settings {
    /// The metrics for client traffic.
    pub metrics: Option<Arc<Clients>>,
    /// The TLS configuration for secure URLs.
    pub tls: Option<SharedServer>,
    /// The limits per connection.
    pub http2: Http2,
    /// The accepted `Host` values for requests without TLS.
    pub hosts: Hosts,
    /// The web pages that may send requests.
    pub origins: Origins,
}

/// The limits of an HTTP/2 connection.
#[derive(Clone, Copy, Debug)]
pub struct Http2 {
    /// How many requests and streams may be open.
    pub streams: u32,
    /// The idle time before a keep-alive ping. `None` disables pings.
    pub ping: Option<Duration>,
    /// The timeout for the acknowledgment of a ping.
    pub patience: Duration,
}

/// A response extension that resets the stream with `REFUSED_STREAM`. gRPC clients then retry on
/// another server, whatever the request was.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unprocessed;

/// Returns a response that is sent as `REFUSED_STREAM`, which tells the client that it can safely
/// retry.
pub fn unprocessed() -> Response<Body> {
    let mut response = Response::new(Body::empty());
    response.extensions_mut().insert(Unprocessed);
    response
}

/// Listening sockets. No connection is accepted before [`Port::serve`]. Clones share them, so that one
/// handler can follow another.
#[derive(Clone)]
pub struct Port {
    /// `client` or `peer`, for the log.
    endpoint: &'static str,
    scale: TimeoutScale,
    listeners: Vec<Listener>,
}

/// The socket of one URL, or of two that differ in their scheme only.
#[derive(Clone)]
struct Listener {
    location: ListenAddress,
    socket: Arc<Socket>,
    accepts: Accepts,
}

enum Socket {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl Port {
    /// Binds all URLs. Errors name `flag` as their source.
    pub fn bind(urls: &[Url], flag: &str) -> Result<Self, String> {
        let mut listeners: Vec<Listener> = Vec::with_capacity(urls.len());
        for url in urls {
            let location = url.bind_address().map_err(|error| format!("{flag}: {error}"))?;
            let accepts = if url.is_secure() { Accepts::Tls } else { Accepts::Plain };
            if let Some(other) = listeners.iter_mut().find(|other| other.location == location) {
                other.accepts = other.accepts.and(accepts);
                continue;
            }
            let socket = match &location {
                ListenAddress::Address(address) => bind(*address).map(Socket::Tcp),
                ListenAddress::File(path) => bind_unix(path).map(Socket::Unix),
            };
            let socket =
                socket.map_err(|error| bind_error_message(url, &location, flag, &error))?;
            listeners.push(Listener { location, socket: Arc::new(socket), accepts });
        }
        // Errors are ignored: the machine has no IPv6, or another URL has already bound the port.
        let ipv6_listeners: Vec<Listener> =
            listeners.iter().filter_map(|it| it.bind_ipv6_wildcard().ok()?).collect();
        listeners.extend(ipv6_listeners);
        Ok(Self { endpoint: "client", scale: TimeoutScale::default(), listeners })
    }

    /// Listens on a socket that is already bound.
    pub fn adopt(socket: std::net::TcpListener, is_secure: bool) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let location = ListenAddress::Address(socket.local_addr()?);
        let socket = Arc::new(Socket::Tcp(TcpListener::from_std(socket)?));
        let accepts = if is_secure { Accepts::Tls } else { Accepts::Plain };
        Ok(Self {
            endpoint: "client",
            scale: TimeoutScale::default(),
            listeners: vec![Listener { location, socket, accepts }],
        })
    }

    /// Marks this as the peer port, whose TLS handshakes have a timeout that `scale` lengthens.
    pub fn for_peers(self, scale: TimeoutScale) -> Self {
        Self { endpoint: "peer", scale, ..self }
    }

    /// Returns the bound TCP addresses, in the order of their URLs.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.listeners.iter().filter_map(Listener::address).collect()
    }

    /// Returns the port that was bound for `url`.
    pub fn port_of(&self, url: &Url) -> Option<u16> {
        let location = url.bind_address().ok()?;
        Some(
            self.listeners.iter().find(|listener| listener.location == location)?.address()?.port(),
        )
    }

    /// Accepts connections until `stop` becomes true, then gives open ones a grace period to
    /// finish.
    pub async fn serve(
        self,
        handler: impl Handler,
        connections: Arc<Connections>,
        settings: Settings,
        (stop, grace_period): (watch::Receiver<bool>, Duration),
    ) {
        let ports = self.listeners.into_iter().map(|Listener { socket, accepts, .. }| {
            let shutdown = (stop.clone(), grace_period);
            let handshake =
                Arc::new(Handshake::new(self.endpoint, accepts, settings.tls.clone(), self.scale));
            let acceptor = (socket, Arc::clone(&connections), handshake);
            tokio::spawn(accept(acceptor, handler.clone(), settings.clone(), shutdown))
        });
        for port in ports.collect::<Vec<_>>() {
            // The panic hook has reported any error.
            let _ = port.await;
        }
    }
}

impl Listener {
    fn address(&self) -> Option<SocketAddr> {
        self.socket.address()
    }

    /// Binds `[::]` on the same port if this listens on `0.0.0.0`, which includes IPv6 in etcd.
    fn bind_ipv6_wildcard(&self) -> io::Result<Option<Self>> {
        let Some(SocketAddr::V4(address)) = self.address() else { return Ok(None) };
        if !address.ip().is_unspecified() {
            return Ok(None);
        }
        let (socket, address) =
            (TcpSocket::new_v6()?, (Ipv6Addr::UNSPECIFIED, address.port()).into());
        SockRef::from(&socket).set_only_v6(true)?;
        let socket = Arc::new(Socket::Tcp(listen(socket, address)?));
        Ok(Some(Self { location: ListenAddress::Address(address), socket, accepts: self.accepts }))
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    listen(if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? }, address)
}

fn listen(socket: TcpSocket, address: SocketAddr) -> io::Result<TcpListener> {
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Binds a Unix socket, replacing a stale socket file.
fn bind_unix(path: &Path) -> io::Result<UnixListener> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|data| data.file_type().is_socket());
    if is_socket && is_stale(path)? {
        fs::remove_file(path)?;
    }
    UnixListener::bind(path)
}

/// Returns whether the socket certainly has no listener. A full backlog or a permission error does
/// not prove that.
fn is_stale(path: &Path) -> io::Result<bool> {
    let socket = socket2::Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    let rejection = socket.connect(&SockAddr::unix(path)?).err();
    let rejection = rejection.as_ref().and_then(Errno::from_io_error);
    Ok(matches!(rejection, Some(Errno::CONNREFUSED | Errno::PROTOTYPE)))
}

fn bind_error_message(
    url: &Url,
    location: &ListenAddress,
    flag: &str,
    error: &io::Error,
) -> String {
    let remedy = match error.kind() {
        io::ErrorKind::AddrInUse => {
            "another process is listening on this address; stop it or use another port"
        }
        io::ErrorKind::AddrNotAvailable => "this machine has no such address",
        io::ErrorKind::PermissionDenied => "ports below 1024 require privileges",
        io::ErrorKind::NotFound => "the socket's directory does not exist",
        _ => "check the address and the network configuration",
    };
    format!("{flag}: cannot listen on {url} ({location}): {error}; {remedy}")
}

impl Socket {
    fn address(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(socket) => socket.local_addr().ok(),
            Self::Unix(_) => None,
        }
    }

    async fn accept(&self) -> io::Result<Stream> {
        Ok(match self {
            Self::Tcp(listener) => Stream::Tcp(listener.accept().await?.0),
            Self::Unix(listener) => Stream::Unix(listener.accept().await?.0),
        })
    }
}

async fn accept(
    (listener, connections, handshake): (Arc<Socket>, Arc<Connections>, Arc<Handshake>),
    handler: impl Handler,
    settings: Settings,
    (mut stop, grace_period): (watch::Receiver<bool>, Duration),
) {
    let open = GracefulShutdown::new();
    let is_loopback = listener.address().is_some_and(|it| it.ip().to_canonical().is_loopback());
    let plain = if is_loopback { Arrival::Loopback } else { Arrival::Plain };
    loop {
        connections.wait_for_closing().await;
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stop.wait_for(|stop| *stop) => break,
        };
        match accepted {
            Ok(stream) => match connections.enter() {
                Some(slot) => {
                    let number = slot.number();
                    let (handler, settings) = (handler.clone(), settings.clone());
                    let (handshake, watcher) = (Arc::clone(&handshake), open.watcher());
                    let serve = async move {
                        if let Some(stream) = establish(stream, &handshake).await {
                            let arrival = if stream.is_encrypted() { Arrival::Tls } else { plain };
                            serve_connection((stream, slot), arrival, handler, settings, watcher)
                                .await;
                        }
                    };
                    connections.serve(number, || tokio::spawn(serve).abort_handle());
                }
                // Closed at once, so that the client can try another member.
                None => {
                    settings.metrics.iter().for_each(|metrics| metrics.refused.inc());
                    drop(stream);
                }
            },
            Err(error) => {
                // The next attempt is likely to fail as well: without a pause this would be a busy
                // loop.
                crate::descriptors::note_shortage(&error);
                tracing::warn!("cannot accept a connection: {error}");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
    drop(listener);
    // Connections that are still open then are closed with the runtime.
    let _ = tokio::time::timeout(grace_period, open.shutdown()).await;
}

async fn establish(stream: Stream, handshake: &Handshake) -> Option<Stream> {
    if let Some(socket) = stream.tcp() {
        // Responses are small, and a client waits for each of them.
        let _ = socket.set_nodelay(true);
        let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
        let _ = SockRef::from(socket).set_tcp_keepalive(&keepalive);
    }
    handshake.accept(stream).await
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn only_a_stale_socket_file_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let (live, stale) = (directory.path().join("live"), directory.path().join("left"));
        let _listener = bind_unix(&live).unwrap();
        assert_eq!(bind_unix(&live).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        let _takes_no_connections = std::os::unix::net::UnixDatagram::bind(&stale).unwrap();
        bind_unix(&stale).unwrap();
    }

    /// Runs in its own network namespace, so that the ports are not exposed.
    #[tokio::test]
    #[cfg(target_os = "linux")]
    async fn ipv4_wildcard_also_binds_ipv6() {
        use rustix::thread::{UnshareFlags, unshare_unsafe};

        // SAFETY: only the table of files is unsafe to unshare.
        let is_isolated = unsafe { unshare_unsafe(UnshareFlags::NEWNET) }.is_ok();
        if !is_isolated || TcpSocket::new_v6().is_err() {
            return crate::to_stderr!("SKIPPED ipv4_wildcard_also_binds_ipv6: no IPv6 namespace");
        }
        let port = Port::bind(&["http://0.0.0.0:2379".parse().unwrap()], "").unwrap();
        let locations: Vec<String> =
            port.listeners.iter().map(|it| it.location.to_string()).collect();
        assert_eq!(locations, ["0.0.0.0:2379", "[::]:2379"]);
    }

    #[tokio::test]
    async fn a_listener_that_is_too_busy_keeps_its_socket_file_and_is_not_waited_for() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("busy");
        let busy = socket2::Socket::new(Domain::UNIX, Type::STREAM, None).unwrap();
        busy.bind(&SockAddr::unix(&path).unwrap()).unwrap();
        busy.listen(0).unwrap();
        let _fills_the_backlog = UnixStream::connect(&path).await.unwrap();
        assert_eq!(bind_unix(&path).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
