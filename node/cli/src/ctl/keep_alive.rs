//! `lease keep-alive`: renews a lease once, or until it is lost.
//!
//! ```text
//!              a third of the TTL later
//!            +--------------------------+
//!            v                          |
//!   open --> send --> TTL > 0: print ---+
//!    ^        |
//!    |        +----> TTL 0, or no renewal within the TTL: lost
//!    +-- broken, or silent for a quarter of the TTL while there are other endpoints
//! ```
//!
//! Only a response proves that a lease is alive. If none arrives within the last reported TTL, the
//! lease is considered lost, even if the server still has it. The holder of a lock must give up
//! before the server can, so it counts from the request, and keeps a margin.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use quorate_client::client::{self, Client, Connected};
use quorate_client::failure::{Exit, Failure};
use quorate_client::log::log;
use quorate_client::status::{error_text, refusal};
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

/// How a lease was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Loss {
    /// The cluster has reported that it is gone.
    Gone,
    /// No renewal succeeded in time, so it may expire.
    Unrenewed,
}

/// A holder gives up when one of this many parts of the TTL is left.
const MARGIN_PARTS: u32 = 10;

/// The pause before a rejected renewal is retried.
const REJECTION_PAUSE: Duration = Duration::from_millis(500);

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
    let show = |response: &LeaseKeepAliveResponse| printer.lease_keep_alive(response);
    match renew_until_lost(&client, id, None, show).await? {
        Loss::Gone => printer.lease_gone(id),
        Loss::Unrenewed => {
            let text = "the lease could not be renewed within its TTL, and may have expired";
            Err(Failure::new(Exit::Partial, text))
        }
    }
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

/// Renews a lease periodically until it is lost, and passes each response to `show`.
///
/// `granted` is the TTL of a lease that was just granted to the caller, its holder. Without it, the
/// first response has no deadline.
pub(crate) async fn renew_until_lost(
    client: &Client,
    id: i64,
    granted: Option<Duration>,
    mut show: impl FnMut(&LeaseKeepAliveResponse) -> Result<(), Failure>,
) -> Result<Loss, Failure> {
    let mut renewer = Renewer::new(client, id);
    let mut last_ttl = granted;
    loop {
        let deadline = last_ttl.and_then(|ttl| match granted {
            Some(_) => renewer.sent_at.checked_add(ttl - ttl / MARGIN_PARTS),
            None => renewer.renewed_at.checked_add(ttl),
        });
        if let Some(ttl) = last_ttl {
            renewer.failover_timeout = renewer.failover_timeout.map(|_| ttl / 4);
        }
        let response = match deadline {
            None => renewer.renew().await.map_err(|status| refusal(&status))?,
            Some(deadline) => match tokio::time::timeout_at(deadline, renewer.insist()).await {
                Ok(response) => response,
                Err(_) => return Ok(Loss::Unrenewed),
            },
        };
        let Some((response, ttl)) = with_ttl(response) else { return Ok(Loss::Gone) };
        last_ttl = Some(ttl);
        show(&response)?;
        tokio::time::sleep((ttl / 3).saturating_sub(renewer.sent_at.elapsed())).await;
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
    /// When the latest request was sent. The server resets the lease's timer after that.
    sent_at: Instant,
    /// When the latest response arrived.
    renewed_at: Instant,
}

struct Stream {
    requests: UnboundedSender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl<'a> Renewer<'a> {
    fn new(client: &'a Client, id: i64) -> Self {
        let (endpoint, failover_timeout) = (client.current_endpoint(), client.failover_timeout());
        Self {
            client,
            id,
            endpoint,
            stream: None,
            failover_timeout,
            token_rejected: false,
            sent_at: Instant::now(),
            renewed_at: Instant::now(),
        }
    }

    /// Renews the lease, and retries even after a rejection, because the lease is still valid.
    async fn insist(&mut self) -> LeaseKeepAliveResponse {
        let mut has_warned = false;
        loop {
            let status = match self.renew().await {
                Ok(response) => return response,
                Err(status) => status,
            };
            if !has_warned {
                log("warn", &format!("cannot renew the lease: {}", error_text(&status)));
                has_warned = true;
            }
            self.endpoint += 1;
            tokio::time::sleep(REJECTION_PAUSE).await;
        }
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
                    self.renewed_at = Instant::now();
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
                self.sent_at = Instant::now();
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
        self.sent_at = Instant::now();
        let _ = requests.send(first);
        let outgoing = client::with_leader(UnboundedReceiverStream::new(outgoing));
        let responses = LeaseClient::new(channel).lease_keep_alive(outgoing).await?.into_inner();
        Ok(Stream { requests, responses })
    }
}
