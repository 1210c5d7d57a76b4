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

use clap::Args;
use quorate_client::client::{self, Client, Connected};
use quorate_client::failure::{Exit, Failure};
use quorate_client::status::refusal;
use quorate_common::grpc::stubs::etcdserverpb::lease_client::LeaseClient;
use quorate_core::api::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use super::lease;
use super::print::Printer;
use super::settings::Settings;

/// The flags of `lease keep-alive`.
#[derive(Args)]
pub(crate) struct Flags {
    /// Renew the lease once and exit
    #[arg(long)]
    once: bool,
}

/// `lease keep-alive <id>`
pub(crate) async fn keep_alive(
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let id = lease::id(args, "lease keep-alive command needs lease ID as argument")?;
    let client = Client::with_given_timeout(settings)?;
    client.log_in().await?;
    if flags.once {
        return renew_once(Renewer::new(&client, id), printer).await;
    }
    renew_until_lost(&client, id, None, |response| printer.lease_keep_alive(response)).await?;
    printer.lease_gone(id)
}

async fn renew_once(
    mut renewer: Renewer<'_>,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let response = renewer
        .client
        .in_time(renewer.renew())
        .await
        .and_then(|response| response.map_err(|status| refusal(&status)));
    let response = response.map_err(lease::as_connection_error)?;
    if response.ttl <= 0 {
        return Err(Failure::new(Exit::Connection, "etcdserver: requested lease not found"));
    }
    printer.lease_keep_alive(&response)
}

/// Renews a lease periodically, and passes each response to `show`. Returns `Ok` once the lease is
/// lost.
///
/// `granted` is the TTL of a lease that was just granted. Without it, the first response has no
/// deadline.
pub(crate) async fn renew_until_lost(
    client: &Client,
    id: i64,
    granted: Option<Duration>,
    mut show: impl FnMut(&LeaseKeepAliveResponse) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut renewer = Renewer::new(client, id);
    let mut deadline = granted.and_then(|ttl| renewer.reset_deadline(ttl));
    loop {
        let renewal = renewer.renew();
        let response = match deadline {
            None => renewal.await,
            Some(deadline) => match tokio::time::timeout_at(deadline, renewal).await {
                Ok(response) => response,
                Err(_) => return Ok(()),
            },
        };
        let Some((response, ttl)) = response.ok().and_then(with_ttl) else { return Ok(()) };
        deadline = renewer.reset_deadline(ttl);
        show(&response)?;
        tokio::time::sleep(ttl / 3).await;
    }
}

/// Pairs a response with its TTL. Returns `None` if the lease no longer exists.
fn with_ttl(response: LeaseKeepAliveResponse) -> Option<(LeaseKeepAliveResponse, Duration)> {
    let seconds = u64::try_from(response.ttl).ok().filter(|seconds| *seconds > 0)?;
    Some((response, Duration::from_secs(seconds)))
}

/// Renews a lease, on a stream that is opened when it is needed.
struct Renewer<'a> {
    client: &'a Client,
    id: i64,
    /// The index of the endpoint to try next.
    endpoint: usize,
    stream: Option<Stream>,
    /// How long to wait for a response, if there are other endpoints. Pings detect a dead machine
    /// too late for a short TTL.
    failover_timeout: Option<Duration>,
    /// Whether the token was rejected since the last response.
    token_rejected: bool,
}

struct Stream {
    requests: UnboundedSender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl<'a> Renewer<'a> {
    fn new(client: &'a Client, id: i64) -> Self {
        let (endpoint, failover_timeout) = (client.current_endpoint(), client.failover_timeout());
        Self { client, id, endpoint, stream: None, failover_timeout, token_rejected: false }
    }

    /// Adapts the failover timeout to a fresh TTL, and returns the lease's deadline.
    fn reset_deadline(&mut self, ttl: Duration) -> Option<Instant> {
        self.failover_timeout = self.failover_timeout.map(|_| ttl / 4);
        Instant::now().checked_add(ttl)
    }

    /// Renews the lease, failing over until it gets a response or a permanent error.
    async fn renew(&mut self) -> Result<LeaseKeepAliveResponse, Status> {
        let mut timeouts = 0;
        loop {
            let attempt = match self.failover_timeout {
                Some(failover_timeout) => {
                    // Increase the timeout after each round, since all endpoints may be slow.
                    let rounds = u32::try_from(timeouts / self.client.endpoints()).unwrap_or(0);
                    let limit = failover_timeout.saturating_mul(rounds + 1);
                    let attempt = tokio::time::timeout(limit, self.attempt()).await;
                    timeouts += usize::from(attempt.is_err());
                    attempt.unwrap_or(Ok(None))
                }
                None => self.attempt().await,
            };
            match attempt {
                Ok(Some(response)) => {
                    self.token_rejected = false;
                    return Ok(response);
                }
                Err(status)
                    if !self.token_rejected && self.client.drop_refused_token(status.message()) =>
                {
                    self.token_rejected = true;
                    self.stream = None;
                }
                Err(status) if !self.client.is_transient(&status) => return Err(status),
                // The connection broke or timed out, or the server closed the stream.
                Ok(None) | Err(_) => {
                    self.stream = None;
                    self.endpoint += 1;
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
        let response = stream.responses.message().await?;
        self.stream = Some(stream);
        Ok(response)
    }

    /// Opens a stream with its first request queued, because some servers send nothing until they
    /// get one.
    async fn open(&mut self, first: LeaseKeepAliveRequest) -> Result<Stream, Status> {
        let Connected { channel, place: endpoint } = self.client.connect(self.endpoint).await?;
        self.endpoint = endpoint;
        let (requests, outgoing) = unbounded_channel();
        let _ = requests.send(first);
        let outgoing = client::with_leader(UnboundedReceiverStream::new(outgoing));
        let responses = LeaseClient::new(channel).lease_keep_alive(outgoing).await?.into_inner();
        Ok(Stream { requests, responses })
    }
}
