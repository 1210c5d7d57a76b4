//! `lease keep-alive`: renews a lease once, or until it is lost.
//!
//! ```text
//!              a third of the TTL later
//!            +--------------------------+
//!            v                          |
//!   open --> send --> TTL > 0: print ---+
//!    ^        |
//!    |        +----> TTL 0, rejected, or no response within the TTL: lost
//!    +-- broken, or silent for a quarter of the TTL while there are other endpoints
//! ```
//!
//! Only a response proves that a lease is alive. If none arrives within the last reported TTL, the
//! lease is considered lost, even if the server still has it.

use std::io::Write;
use std::time::Duration;

use quorate_client::client::{self, Client, Connected};
use quorate_client::failure::{Exit, Failure};
use quorate_client::status::refusal;
use quorate_common::grpc::stubs::etcdserverpb::lease_client::LeaseClient;
use quorate_core::api::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use super::flags::{Flag, Flags};
use super::lease;
use super::print::Printer;
use super::settings::Settings;

/// The flags of `lease keep-alive`.
pub static FLAGS: [Flag; 1] = [Flag::switch("once", "renew the lease once and exit")];

/// `lease keep-alive <id>`
pub async fn keep_alive(
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let id = lease::id(args, "lease keep-alive command needs lease ID as argument")?;
    let client = Client::with_given_timeout(settings)?;
    client.log_in().await?;
    if flags.bool("once") {
        return renew_once(Renewer::new(&client, id), printer).await;
    }
    until_gone(&client, id, None, |answer| printer.lease_keep_alive(answer)).await?;
    printer.lease_gone(id)
}

async fn renew_once(
    mut renewer: Renewer<'_>,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let answer = renewer
        .client
        .in_time(renewer.renew())
        .await
        .and_then(|answer| answer.map_err(|status| refusal(&status)));
    let answer = answer.map_err(lease::unreachable_cluster)?;
    if answer.ttl <= 0 {
        return Err(Failure::new(Exit::Connection, "etcdserver: requested lease not found"));
    }
    printer.lease_keep_alive(&answer)
}

/// Renews a lease periodically, and passes each response to `show`. Returns `Ok` once the lease is
/// lost.
///
/// `granted` is the TTL of a lease that was just granted. Without it, the first response has no
/// deadline.
pub async fn until_gone(
    client: &Client,
    id: i64,
    granted: Option<Duration>,
    mut show: impl FnMut(&LeaseKeepAliveResponse) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut renewer = Renewer::new(client, id);
    let mut deadline = granted.and_then(|ttl| renewer.lives_for(ttl));
    loop {
        let renewal = renewer.renew();
        let answer = match deadline {
            None => renewal.await,
            Some(deadline) => match tokio::time::timeout_at(deadline, renewal).await {
                Ok(answer) => answer,
                Err(_) => return Ok(()),
            },
        };
        let Some((answer, ttl)) = answer.ok().and_then(with_ttl) else { return Ok(()) };
        deadline = renewer.lives_for(ttl);
        show(&answer)?;
        tokio::time::sleep(ttl / 3).await;
    }
}

/// Pairs a response with its TTL. Returns `None` if the lease no longer exists.
fn with_ttl(answer: LeaseKeepAliveResponse) -> Option<(LeaseKeepAliveResponse, Duration)> {
    let seconds = u64::try_from(answer.ttl).ok().filter(|seconds| *seconds > 0)?;
    Some((answer, Duration::from_secs(seconds)))
}

/// Renews a lease, on a stream that is opened when it is needed.
struct Renewer<'a> {
    client: &'a Client,
    id: i64,
    /// The index of the endpoint to try next.
    place: usize,
    stream: Option<Stream>,
    /// How long to wait for a response, if there are other endpoints. Pings detect a dead machine
    /// too late for a short TTL.
    patience: Option<Duration>,
    /// Whether the token was rejected since the last response.
    is_refused: bool,
}

struct Stream {
    requests: UnboundedSender<LeaseKeepAliveRequest>,
    answers: Streaming<LeaseKeepAliveResponse>,
}

impl<'a> Renewer<'a> {
    fn new(client: &'a Client, id: i64) -> Self {
        let (place, patience) = (client.place(), client.patience());
        Self { client, id, place, stream: None, patience, is_refused: false }
    }

    /// Adapts the failover timeout to a fresh TTL, and returns the lease's deadline.
    fn lives_for(&mut self, ttl: Duration) -> Option<Instant> {
        self.patience = self.patience.map(|_| ttl / 4);
        Instant::now().checked_add(ttl)
    }

    /// Renews the lease, failing over until it gets a response or a permanent error.
    async fn renew(&mut self) -> Result<LeaseKeepAliveResponse, Status> {
        let mut silences = 0;
        loop {
            let attempt = match self.patience {
                Some(patience) => {
                    // Increase the timeout after each round, since all endpoints may be slow.
                    let rounds = u32::try_from(silences / self.client.endpoints()).unwrap_or(0);
                    let limit = patience.saturating_mul(rounds + 1);
                    let attempt = tokio::time::timeout(limit, self.attempt()).await;
                    silences += usize::from(attempt.is_err());
                    attempt.unwrap_or(Ok(None))
                }
                None => self.attempt().await,
            };
            match attempt {
                Ok(Some(answer)) => {
                    self.is_refused = false;
                    return Ok(answer);
                }
                Err(status)
                    if !self.is_refused && self.client.drop_refused_token(status.message()) =>
                {
                    self.is_refused = true;
                    self.stream = None;
                }
                Err(status) if !self.client.is_transient(&status) => return Err(status),
                // The connection broke or timed out, or the server closed the stream.
                Ok(None) | Err(_) => {
                    self.stream = None;
                    self.place += 1;
                    tokio::time::sleep(client::PAUSE).await;
                }
            }
        }
    }

    async fn attempt(&mut self) -> Result<Option<LeaseKeepAliveResponse>, Status> {
        let request = LeaseKeepAliveRequest { id: self.id };
        let mut stream = match self.stream.take() {
            // If the stream is closed, the read below reports the error.
            Some(stream) => {
                let _ = stream.requests.send(request);
                stream
            }
            None => self.open(request).await?,
        };
        let answer = stream.answers.message().await?;
        self.stream = Some(stream);
        Ok(answer)
    }

    /// Opens a stream with its first request queued, because some servers send nothing until they
    /// get one.
    async fn open(&mut self, first: LeaseKeepAliveRequest) -> Result<Stream, Status> {
        let Connected { channel, place } = self.client.connect(self.place).await?;
        self.place = place;
        let (requests, outgoing) = unbounded_channel();
        let _ = requests.send(first);
        let outgoing = client::with_leader(UnboundedReceiverStream::new(outgoing));
        let answers = LeaseClient::new(channel).lease_keep_alive(outgoing).await?.into_inner();
        Ok(Stream { requests, answers })
    }
}
