//! The network between clients and members, which carries each call as two ordered pipes.
//!
//! ```text
//!   client --Message.. HalfClose, or Reset--> member: `connect` runs the service in another task
//!          <--Headers Message.. End-----------
//! ```
//! As over TCP, frames are delayed or the call breaks, but no frame is skipped or reordered.

use std::fmt::Debug;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use quorate_sim::base::keyed_rng::{KeyedRng, fold};
use quorate_sim::run::world::session::catch;
use quorate_timeline::{CallOutcome, Category, Event, Lane};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tonic::{Code, Status};

use crate::cluster::Server;
use crate::connection::Connection;
use crate::runtime::{sleep, sleep_until};
use crate::services::{self, KEEP_ALIVE, MEMBER_LIST, Method};
use crate::{ClientId, Fault, Sim, seeded};

/// The one-way latency of a call is between this and three times as much.
const MIN_LATENCY_MICROS: u64 = 1000;
/// The unread bytes at which either side stops sending on a stream, as with hyper's default window.
pub(crate) const WINDOW: usize = 2 << 20;
/// What a shorter request counts toward the window, and any shorter message toward the traffic.
pub(crate) const MIN_MESSAGE_BYTES: usize = 200;

/// An encoded request, and its share of the window.
pub(crate) type Received = (Bytes, OwnedSemaphorePermit);

/// A frame from the client. Dropping all senders resets the call too.
pub(crate) enum Upstream {
    Message(Received),
    /// A message that is too large or is invalid JSON, which the member rejects with this status.
    Rejected(Status),
    HalfClose,
    Reset,
}

/// A frame from the member.
pub(crate) enum Downstream {
    Headers,
    /// An encoded message, its value for the timeline, and its share of the window.
    Message(Bytes, Box<dyn Debug + Send>, OwnedSemaphorePermit),
    End(Status),
}

/// Everything about a call that is fixed when it starts.
#[derive(Clone)]
pub(crate) struct Call {
    pub sim: Sim,
    pub number: u64,
    pub client: ClientId,
    pub member: usize,
    pub method: Method,
    pub needs_leader: bool,
    /// The timeout that the member enforces.
    pub timeout: Option<Duration>,
    /// The time after which the client stops waiting, if it is known.
    pub deadline: Option<Duration>,
    /// Set if the call has arrived on a real connection.
    pub connection: Option<Arc<Connection>>,
}

pub(crate) struct Sender<T>(mpsc::UnboundedSender<(Instant, T)>);

pub(crate) struct Receiver<T> {
    call: Call,
    frames: mpsc::UnboundedReceiver<(Instant, T)>,
    /// The next frame and when it was sent. It is kept here so that `recv` can be canceled.
    next: Option<(Instant, Option<T>)>,
}

impl<T> Sender<T> {
    pub(crate) fn send(&self, frame: T) {
        let _ = self.0.send((Instant::now(), frame)); // The other side may have left.
    }

    pub(crate) async fn closed(&self) {
        self.0.closed().await;
    }
}

impl<T> Receiver<T> {
    /// Returns the next frame once it has arrived, or `None` if the other side has left.
    pub(crate) async fn recv(&mut self) -> Option<T> {
        if self.next.is_none() {
            let (sent, frame) = self.frames.recv().await.unzip();
            self.next = Some((sent.unwrap_or_else(Instant::now), frame));
        }
        let sent = self.next.as_ref()?.0;
        self.call.travel(sent).await;
        self.next.take()?.1
    }
}

impl Call {
    /// Starts the call, and returns the client's ends of its pipes.
    pub(crate) fn open(&self) -> (Sender<Upstream>, Receiver<Downstream>) {
        let ((requests, inbound), (outbound, responses)) = (self.pipe(), self.pipe());
        self.sim.0.injector.background.spawn(self.clone().connect(inbound, outbound));
        (requests, responses)
    }

    /// Records a message in either direction.
    pub(crate) fn record(&self, message: &[u8], event: impl FnOnce() -> Event) {
        self.sim.0.traffic.fetch_add(message.len().max(MIN_MESSAGE_BYTES) as u64, Relaxed);
        // The ports in a member list differ between runs.
        let digest = if self.method.path() == MEMBER_LIST { 0 } else { fold(message) };
        self.sim.record_call(digest, self.method.path() == KEEP_ALIVE, event);
    }

    /// Returns the event in which the client learns an outcome.
    pub(crate) fn returned(&self, outcome: CallOutcome, result: String) -> Event {
        Event::returned(self.client.lane(), self.number, outcome, result)
    }

    fn pipe<T>(&self) -> (Sender<T>, Receiver<T>) {
        let (sender, frames) = mpsc::unbounded_channel();
        (Sender(sender), Receiver { call: self.clone(), frames, next: None })
    }

    fn rng(&self, area: &str) -> KeyedRng {
        KeyedRng::new(self.sim.seed(), area).of(self.number)
    }

    /// Waits until a frame that was sent at this time arrives.
    async fn travel(&self, sent: Instant) {
        let latency = MIN_LATENCY_MICROS + self.rng("latency").below(2 * MIN_LATENCY_MICROS);
        let arrival = sent + Duration::from_micros(latency) + self.sim.added_latency();
        if Instant::now() < arrival {
            sleep_until(arrival).await;
        }
        self.sim.0.injector.until(Fault::CutOff(self.client), false).await;
    }

    /// Relays frames at the member. Returning without an `End` frame breaks the connection.
    async fn connect(self, mut inbound: Receiver<Upstream>, outbound: Sender<Downstream>) {
        self.travel(Instant::now()).await;
        let (injector, disconnect) = (&self.sim.0.injector, Fault::Disconnect(self.client));
        let server = self.sim.0.cluster.connect(self.member).map(|it| it.with_label(self.number));
        let Some(server) = server.filter(|_| !injector.is_active(disconnect)) else {
            if self.connection.is_none() {
                outbound.send(Downstream::End(Status::unavailable("tcp connect error")));
            }
            return;
        };
        let ((requests, received), (frames, mut responses)) =
            (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let responder = Responder { frames, window: Arc::new(Semaphore::new(WINDOW)) };
        injector.background.spawn(self.clone().serve(server, received, responder));

        let mut requests = Some(requests);
        let mut deadline = pin!(expiry(self.timeout));
        for count in 0.. {
            tokio::select! {
                biased;
                () = injector.until(disconnect, true) => return,
                () = &mut deadline => {
                    let status = Status::deadline_exceeded("context deadline exceeded");
                    return outbound.send(Downstream::End(status));
                }
                frame = inbound.recv() => match frame {
                    Some(Upstream::Message(message)) => {
                        let _ = requests.as_ref().map(|requests| requests.send(message));
                    }
                    Some(Upstream::Rejected(status)) => return outbound.send(Downstream::End(status)),
                    Some(Upstream::HalfClose) => requests = None,
                    Some(Upstream::Reset) | None => return,
                },
                frame = responses.recv() => match frame {
                    Some(Downstream::Message(..)) if self.loses_response(count) => return,
                    Some(Downstream::End(it)) if it.code() != Code::Ok && self.loses_response(count) => return,
                    Some(frame) => outbound.send(frame),
                    None => return,
                },
            }
        }
    }

    fn loses_response(&self, count: u64) -> bool {
        let Self { sim, number, client, method, .. } = self;
        let rng = self.rng("lost response").of(count);
        let mut is_lost = sim.0.injector.is_active(Fault::LoseResponses(*client));
        if !is_lost && seeded::loses_response(sim, rng) {
            let text = format_args!("lose a response to {} #{number} of {client}", method.name());
            sim.record_fault(Some(rng), text);
            is_lost = true;
        }
        if is_lost {
            let line = format_args!("the response to #{} of {} is lost", self.number, self.client);
            self.sim.0.cluster.note(Lane::Outside, Category::Faults, line);
        }
        is_lost
    }

    /// Runs the service until its member crashes. A panic in it is a failure of the cluster.
    async fn serve(
        self,
        server: Server,
        requests: mpsc::UnboundedReceiver<Received>,
        to: Responder,
    ) {
        let mut service = pin!(services::serve(&server, &self, requests, &to));
        let service = poll_fn(|context| {
            catch(|| service.as_mut().poll(context)).unwrap_or_else(|panic| {
                self.sim.0.cluster.with(|session| session.fail(panic));
                Poll::Ready(())
            })
        });
        tokio::select! {
            biased;
            () = server.crashed() => {}
            () = service => {}
        }
    }
}

/// Waits for a timeout, or forever if there is none.
pub(crate) async fn expiry(timeout: Option<Duration>) {
    match timeout.filter(|timeout| *timeout <= crate::runner::MAX_TIME) {
        Some(timeout) => sleep(timeout).await,
        None => pending().await,
    }
}

/// A service's side of a response.
pub(crate) struct Responder {
    frames: mpsc::UnboundedSender<Downstream>,
    window: Arc<Semaphore>,
}

impl Responder {
    /// Begins a streamed response before its first message.
    pub(crate) fn begin(&self) {
        let _ = self.frames.send(Downstream::Headers);
    }

    /// Sends a message once it fits into the window. Returns whether the call is still open.
    pub(crate) async fn send(&self, message: impl Message + Debug + 'static) -> bool {
        let bytes = Bytes::from(message.encode_to_vec());
        let share = Arc::clone(&self.window).acquire_many_owned(bytes.len().min(WINDOW) as u32);
        tokio::select! {
            biased;
            () = self.closed() => false,
            Ok(share) = share => {
                self.frames.send(Downstream::Message(bytes, Box::new(message), share)).is_ok()
            }
        }
    }

    /// Ends the response. The client ignores any later frames.
    pub(crate) fn end(&self, result: Result<(), Status>) {
        let _ = self.frames.send(Downstream::End(result.err().unwrap_or_else(|| Status::ok(""))));
    }

    /// Waits until the member notices that the call was canceled, has timed out or is broken.
    pub(crate) async fn closed(&self) {
        self.frames.closed().await;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.frames.is_closed()
    }
}
