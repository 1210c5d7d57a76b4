//! The members, and the connections to them.
//!
//! ```text
//!   call --> current member --> connected? --> its channel
//!                                   | no
//!                                   +--> dial, one at a time: thousands may wait for it
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hyper_util::rt::TokioIo;
use quorate_client::client::endpoint;
use quorate_client::connector::{Connector, LastTlsError, Watched};
use quorate_client::failure::Failure;
use quorate_client::settings::Settings;
use quorate_core::proxy::{Endpoint, Endpoints, UpstreamFailure};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::transport::Channel;

use super::targets::Targets;
use crate::clock::{Clock, ticks};

/// The maximum that HTTP/2 allows. All clients share the connection, and each that stops reading
/// uses up one stream window.
const CONNECTION_WINDOW: u32 = (1 << 31) - 1;

/// At most one connection to each member, which all calls share.
pub(crate) struct Pool {
    endpoints: Mutex<Endpoints>,
    channels: Mutex<BTreeMap<Arc<str>, Channel>>,
    /// Held by the caller that is waiting for a dial.
    dialling: tokio::sync::Mutex<Dials>,
    grpc_targets: Targets,
    http_targets: Targets,
    settings: Settings,
    clock: Clock,
}

#[derive(Default)]
struct Dials {
    /// When a dial to each member last failed.
    failed_at: BTreeMap<Arc<str>, Instant>,
    /// Why the last dial to each member failed, if it did.
    reasons: BTreeMap<Arc<str>, String>,
    /// The current dial. It outlives its caller: otherwise an unresponsive member would never be
    /// marked as failed if all clients time out first.
    in_flight: Option<(Arc<str>, Dial)>,
}

type Dial = JoinHandle<(DialResult, Instant)>;
type DialResult = Result<Channel, String>;

pub(crate) struct ConnectedMember {
    pub address: Arc<str>,
    pub channel: Channel,
}

impl Pool {
    /// A failed member becomes eligible again after `pause`.
    pub(crate) fn new(settings: Settings, pause: Duration, clock: Clock) -> Result<Self, String> {
        let endpoints = settings.endpoints.iter().map(|address| Endpoint::new(address)).collect();
        let endpoints = Endpoints::new(endpoints, ticks(pause), u64::from(std::process::id()));
        Ok(Self {
            endpoints: Mutex::new(endpoints),
            channels: Mutex::default(),
            dialling: tokio::sync::Mutex::default(),
            grpc_targets: Targets::new(&settings, b"h2")?,
            http_targets: Targets::new(&settings, b"http/1.1")?,
            settings,
            clock,
        })
    }

    /// Locks the state that selects the current member.
    pub(crate) fn selection(&self) -> MutexGuard<'_, Endpoints> {
        lock(&self.endpoints)
    }

    /// Returns the connection to a member, if there is one.
    pub(crate) fn channel(&self, address: &str) -> Option<Channel> {
        lock(&self.channels).get(address).cloned()
    }

    /// Returns the endpoints in list order.
    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        lock(&self.endpoints).iter().cloned().collect()
    }

    /// Opens an HTTP/1 connection to the current member, failing over if necessary.
    pub(crate) async fn connect_http(&self) -> Result<(Arc<str>, TokioIo<Watched>), String> {
        let (mut tried, mut reason) = (Vec::new(), "no endpoints available".to_owned());
        loop {
            let Some(address) = lock(&self.endpoints).next_sticky(&tried) else {
                return Err(reason);
            };
            let target = self.http_targets.get(&address)?;
            let connector = Connector::new(target, LastTlsError::default());
            reason = match timeout(self.settings.dial_timeout, connector.connect()).await {
                Ok(Ok(stream)) => return Ok((address, stream)),
                Ok(Err(error)) => error.to_string(),
                Err(elapsed) => elapsed.to_string(),
            };
            self.record_failure(&address, Some(UpstreamFailure::Unsent));
            tried.push(address);
        }
    }

    /// Replaces the endpoints. Connections to removed ones close after their last call.
    pub(crate) fn set_endpoints(&self, endpoints: Vec<Endpoint>) {
        let known = self.endpoints();
        for new in endpoints.iter().filter(|new| known.iter().all(|it| it.address != new.address)) {
            tracing::info!(address = &*new.address, "added an endpoint from the member list");
        }
        lock(&self.channels).retain(|address, _| endpoints.iter().any(|it| it.address == *address));
        lock(&self.endpoints).replace(endpoints);
    }

    /// Fails over from a member if `failure` is set.
    pub(crate) fn record_failure(&self, address: &Arc<str>, failure: Option<UpstreamFailure>) {
        let Some(failure) = failure else { return };
        if failure != UpstreamFailure::Unserved {
            lock(&self.channels).remove(address);
        }
        if lock(&self.endpoints).failed(address, self.clock.now()) {
            tracing::info!(address = &**address, "failing over to another member: {failure:?}");
        }
    }

    /// Returns a connection to a member that is not in `tried`, or `None` if none is reachable.
    pub(crate) async fn connect(&self, tried: &mut Vec<Arc<str>>) -> Option<ConnectedMember> {
        let since = Instant::now();
        self.recover();
        if let Some(connection) = self.connected(tried) {
            return Some(connection);
        }
        let mut dials = self.dialling.lock().await;
        loop {
            if let Some((address, dial)) = &mut dials.in_flight {
                let (ended, address) = (dial.await, Arc::clone(address));
                dials.in_flight = None;
                // Joining fails only at shutdown.
                self.record_dial(address, ended.ok()?, &mut dials);
            }
            // Skip members whose dial failed while this call waited, but not those that only
            // rejected other calls.
            let down =
                dials.failed_at.iter().filter(|(it, at)| **at >= since && !tried.contains(it));
            let down: Vec<_> = down.map(|(address, _)| Arc::clone(address)).collect();
            tried.extend(down);
            if let Some(connection) = self.connected(tried) {
                return Some(connection);
            }
            let address = lock(&self.endpoints).next_sticky(tried)?;
            let dial = self.dial(&address);
            let dial = tokio::spawn(async move { (dial.await, Instant::now()) });
            dials.in_flight = Some((address, dial));
        }
    }

    fn record_dial(
        &self,
        address: Arc<str>,
        (dialled, at): (DialResult, Instant),
        dials: &mut Dials,
    ) {
        match dialled {
            Ok(channel) => {
                dials.reasons.remove(&address);
                lock(&self.channels).insert(Arc::clone(&address), channel);
                if lock(&self.endpoints).worked(&address) {
                    tracing::info!(address = &*address, "reconnected to a member");
                }
            }
            Err(reason) => {
                // A failed call may have marked the member already, without knowing this reason.
                let was_healthy = lock(&self.endpoints).failed(&address, self.clock.now());
                if was_healthy || dials.reasons.get(&address) != Some(&reason) {
                    tracing::warn!(address = &*address, "cannot reach a member: {reason}");
                }
                let listed = self.endpoints();
                let is_listed = |known: &Arc<str>| listed.iter().any(|it| it.address == *known);
                dials.failed_at.retain(|known, _| is_listed(known));
                dials.reasons.retain(|known, _| is_listed(known));
                dials.failed_at.insert(Arc::clone(&address), at);
                dials.reasons.insert(address, reason);
            }
        }
    }

    /// Re-enables the endpoints whose retry delay has elapsed.
    fn recover(&self) {
        let mut endpoints = lock(&self.endpoints);
        for address in endpoints.due(self.clock.now()) {
            endpoints.worked(&address);
        }
    }

    fn connected(&self, tried: &[Arc<str>]) -> Option<ConnectedMember> {
        let address = lock(&self.endpoints).next_sticky(tried)?;
        let channel = self.channel(&address)?;
        Some(ConnectedMember { address, channel })
    }

    /// Opens a connection that the pool does not keep.
    pub(crate) fn dial(&self, address: &str) -> impl Future<Output = DialResult> + use<> {
        let prepared = self.grpc_targets.get(address).and_then(|target| {
            let endpoint = endpoint(address, &target, &self.settings);
            Ok((endpoint.map_err(Failure::into_text)?, target))
        });
        let read_timeout = (self.endpoints().len() > 1).then_some(self.settings.dial_timeout);
        async move {
            let (endpoint, target) = prepared?;
            let endpoint = endpoint.initial_connection_window_size(CONNECTION_WINDOW);
            let reason = LastTlsError::default();
            let connector = Connector::new(target, reason.clone());
            connector
                .channel(&endpoint, read_timeout)
                .await
                .map_err(|error| reason.take().unwrap_or(error))
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
