//! Serves a real TCP connection from a simulated member.
//!
//! Each request becomes a call of a [`Channel`]. Whatever would break a call closes the whole
//! connection, and a client that is cut off gets no bytes at all, not even responses to pings.
//!
//! A real program's requests are still read while it is cut off, so that its report has them in the
//! order in which it has sent and canceled them. They reach the member only afterwards.

use std::convert::Infallible;
use std::fmt;
use std::future::pending;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::StreamExt;
use http::{Request, Response};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorate_authority_filter::AuthorityFilter;
use quorate_gateway::DrainedBody;
use tokio::io::{self, AsyncRead, AsyncReadExt, AsyncWriteExt, DuplexStream, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::sync::Notify;
use tonic::body::Body;

use crate::cluster::{MEMBERS, lock};
use crate::live::observer::Observer;
use crate::runtime::sleep;
use crate::{Channel, ClientId, Fault, Sim, routes};

/// The maximum streams of a connection. All of them may be reset while it is cut off.
const MAX_STREAMS: u32 = 10_000;
/// The start of the HTTP/2 connection preface.
const PREFACE: &[u8; 4] = b"PRI ";
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;
/// The bytes that can wait for a client, and the most that are written at once.
const UNSENT_BYTES: usize = 64 << 10;
const WRITE_BYTES: usize = 16 << 10;
/// Even a refused connection takes this time, or a loop of retries would stop the simulated clock.
const HANDSHAKE: Duration = Duration::from_millis(2);

/// The client URL of each member.
pub(crate) type Urls = Arc<[String; MEMBERS]>;

pub(crate) struct Connection {
    pub sim: Sim,
    pub client: ClientId,
    pub member: usize,
    pub urls: Urls,
    /// Set if the connection belongs to a program that gets a report.
    pub observer: Option<Arc<Mutex<Observer>>>,
    /// Whether it has carried a watch or keep-alive stream.
    pub has_stream: AtomicBool,
    is_broken: AtomicBool,
    call_broke: Notify,
}

impl Connection {
    pub(crate) fn new(sim: Sim, client: ClientId, member: usize, urls: Urls) -> Self {
        let (observer, has_stream, is_broken, call_broke) = Default::default();
        Self { sim, client, member, urls, observer, has_stream, is_broken, call_broke }
    }

    /// Whether a fault has closed the connection, and not its client.
    pub(crate) fn is_broken(&self) -> bool {
        self.is_broken.load(Relaxed)
    }

    pub(crate) fn observe(&self, event: impl FnOnce(&mut Observer)) {
        if let Some(observer) = &self.observer {
            event(&mut lock(observer));
        }
    }

    /// Serves the connection until either side or a fault closes it.
    pub(crate) async fn serve(self: &Arc<Self>, socket: TcpStream) {
        let Self { sim, client, member, .. } = &**self;
        sleep(HANDSHAKE).await;
        let Some(server) = sim.0.cluster.connect(*member) else {
            return self.observe(Observer::on_fault);
        };
        let (injector, cut_off) = (&sim.0.injector, Fault::CutOff(*client));
        let mut requests = pin!(self.serve_socket(socket));
        loop {
            if injector.is_active(cut_off) {
                self.observe(Observer::on_fault);
                tokio::select! {
                    biased;
                    () = injector.until(cut_off, false) => {}
                    _ = &mut requests, if injector.is_live => return,
                }
            }
            tokio::select! {
                biased;
                () = injector.until(cut_off, true) => {}
                () = injector.until(Fault::Disconnect(*client), true) => break,
                () = server.crashed() => break,
                () = self.call_broke.notified() => break,
                _ = &mut requests => return,
            }
        }
        self.is_broken.store(true, Relaxed);
        self.observe(Observer::on_fault);
    }

    async fn serve_socket(self: &Arc<Self>, socket: TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let (reader, mut writer) = socket.into_split();
        let (responses, mut unsent) = io::duplex(UNSENT_BYTES);
        let send = async move {
            let mut bytes = Vec::with_capacity(WRITE_BYTES);
            while unsent.read_buf(&mut bytes).await? > 0 {
                self.sim.0.injector.until(Fault::CutOff(self.client), false).await;
                writer.write_all(&bytes).await?;
                bytes.clear();
            }
            Ok(())
        };
        let (served, sent) = tokio::join!(biased; self.serve_requests(reader, responses), send);
        served.and(sent)
    }

    async fn serve_requests(
        self: &Arc<Self>,
        mut reader: OwnedReadHalf,
        writer: DuplexStream,
    ) -> io::Result<()> {
        let mut start = [0; PREFACE.len()];
        reader.read_exact(&mut start).await?;
        let service = service_fn(|request: Request<Incoming>| {
            let request = DrainedBody::wrap(request, || || ()).map(Body::new);
            let response = routes::serve(Arc::clone(self), request);
            async { Ok::<_, Infallible>(response.await) }
        });
        let reader = AsyncReadExt::chain(std::io::Cursor::new(start), reader);
        if start != *PREFACE {
            let socket = TokioIo::new(io::join(reader, writer));
            let mut builder = http1::Builder::new();
            let result = builder.auto_date_header(false).serve_connection(socket, service).await;
            if start[0] == TLS_HANDSHAKE {
                self.observe(|it| it.on_unsupported("TLS is not simulated; use http:// URLs"));
            } else if result.as_ref().is_err_and(hyper::Error::is_parse) {
                self.observe(|it| it.on_unsupported("a request is neither HTTP nor gRPC"));
            }
            return result.map_err(io::Error::other);
        }
        let socket = TokioIo::new(io::join(Filtered(AuthorityFilter::default(), reader), writer));
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.auto_date_header(false).max_concurrent_streams(MAX_STREAMS);
        builder.max_pending_accept_reset_streams(MAX_STREAMS as usize);
        builder.serve_connection(socket, service).await.map_err(io::Error::other)
    }

    /// Executes a gRPC call.
    pub(crate) async fn call(self: Arc<Self>, request: Request<Body>) -> Response<Body> {
        let response = Channel::for_connection(Arc::clone(&self)).send(request).await;
        let Ok(response) = Arc::clone(&self).or_close(response.ok()).await;
        response.map(|body| {
            if http_body::Body::is_end_stream(&body) {
                return body; // The headers of an error must end the stream.
            }
            let frames = BodyStream::new(body).then(move |it| Arc::clone(&self).or_close(it.ok()));
            Body::new(StreamBody::new(frames))
        })
    }

    /// Closes the connection if there is no value. Returning an error would only reset the stream.
    async fn or_close<T>(self: Arc<Self>, value: Option<T>) -> Result<T, Infallible> {
        let Some(value) = value else {
            self.call_broke.notify_one();
            return pending().await;
        };
        Ok(value)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("client", &self.client).finish_non_exhaustive()
    }
}

struct Filtered<R>(AuthorityFilter, R);

impl<R: AsyncRead + Unpin> AsyncRead for Filtered<R> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self(filter, reader) = self.get_mut();
        filter.poll_read(Pin::new(reader), context, buffer)
    }
}
