//! Endpoint selection, timeouts and retries for calls to a cluster.
//!
//! ```text
//! endpoints a, b, c    connect to a ... refused --> b ... connected --> call
//!                      after c again a, until the command times out
//! ```
//!
//! The kernel accepts connections for a hung process, so an endpoint is considered reachable only
//! once it sends data. Any request can fail over from an unreachable endpoint. After an
//! `Unavailable` status or a broken connection, the request may have been executed, so only reads
//! are retried. Linearizable reads first try the members that have a leader. A write that is
//! rejected with `no leader` was not proposed, so it tries the remaining endpoints.
//!
//! When a stream fails, its caller reopens it on the next endpoint ([`Client::connect`]) if
//! [`Client::is_transient`] returns true.
//!
//! If a user is configured, the client authenticates first. A call whose token is rejected had no
//! effect, so it is retried once with a new token.

use std::any::Any;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use quorate_common::tls;
use quorate_common::url::Url;
use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::ResponseHeader;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status};

use crate::connector::{Connector, DialTarget, LastTlsError};
use crate::credentials::{self, Login, Token, require_leader};
use crate::failure::{Exit, Failure};
use crate::log::log;
use crate::settings::Settings;
use crate::status::{
    error_text, is_leaderless, is_of_learner, is_unanswered, is_unprocessed, refusal,
};

/// Pause before an endpoint is tried again.
pub const PAUSE: Duration = Duration::from_millis(25);

/// The pause after a TLS failure.
const TLS_PAUSE: Duration = Duration::from_secs(1);

/// The minimum wait before a command without a timeout warns that no endpoint is reachable.
const MIN_WARNING_DELAY: Duration = Duration::from_secs(1);

/// The maximum HTTP/2 frame size. Large frames reduce the overhead of downloading a snapshot.
const MAX_FRAME_BYTES: u32 = 1 << 20;
/// The HTTP/2 library closes a connection whose unread frames, at 256 bytes each, total half of its
/// window. At this size, a stream's own window throttles small events first.
const CONNECTION_WINDOW: u32 = 64 << 20;

/// Servers disconnect a client that pings more often. Go's client has the same minimum.
const MIN_KEEPALIVE: Duration = Duration::from_secs(10);

const DEADLINE_EXCEEDED: &str = "context deadline exceeded";

/// A client of a cluster.
#[derive(Clone)]
pub struct Client {
    endpoints: Vec<(Endpoint, DialTarget)>,
    /// The endpoint that was reached last: the next call begins there.
    first: Arc<AtomicUsize>,
    tls_error: LastTlsError,
    /// The endpoints whose last connection attempt failed, with the error if it has not been logged
    /// yet.
    unreachable: Arc<Mutex<BTreeMap<String, Option<String>>>>,
    /// The endpoint that sent the latest response, if that was `no leader`.
    leaderless: Arc<Mutex<Option<usize>>>,
    /// The timeout of a call, including its retries.
    timeout: Option<Duration>,
    /// The credentials, if any.
    login: Option<Login>,
    /// The timeout for connecting and authenticating to one endpoint.
    dial_timeout: Duration,
    /// Suppresses warnings while waiting without a timeout.
    is_quiet: bool,
}

/// A connection that sends the token of the user with each call.
pub type UserChannel = InterceptedService<Channel, Token>;

type AnyResponse = Box<dyn Any + Send>;
type AnyCall<'a> = dyn Fn(UserChannel) -> BoxFuture<'a, Result<AnyResponse, Status>> + Sync + 'a;

/// A connection, and the index of its endpoint.
pub struct Connected {
    /// The connection.
    pub channel: UserChannel,
    /// The index of its endpoint among those of the client.
    pub place: usize,
}

/// Whether a call may be retried when its outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetryPolicy {
    /// The call has no side effects, so it may be retried.
    Harmless,
    /// Like `Harmless`, but a member can serve the call without a leader.
    Local,
    /// A retry could apply the change twice.
    Never,
}

impl RetryPolicy {
    /// Returns the policy for a read.
    pub fn of_read(is_serializable: bool) -> Self {
        if is_serializable { Self::Local } else { Self::Harmless }
    }
}

impl Client {
    /// Creates a client for all configured endpoints.
    pub fn new(settings: &Settings) -> Result<Self, Failure> {
        Self::to(&settings.endpoints, settings)
    }

    /// Creates a client for a long-running command, which times out only if the user set a timeout
    /// explicitly.
    pub fn with_given_timeout(settings: &Settings) -> Result<Self, Failure> {
        let timeout = settings.is_timeout_given.then_some(settings.command_timeout);
        Ok(Self { timeout, ..Self::new(settings)? })
    }

    /// Sets the timeout of each call.
    pub fn within(self, limit: Duration) -> Self {
        Self { timeout: Some(limit), ..self }
    }

    /// Disables the warnings printed while waiting, for callers that do their own logging.
    pub fn quiet(self) -> Self {
        Self { is_quiet: true, ..self }
    }

    /// Creates a client for these endpoints only.
    pub fn to(endpoints: &[String], settings: &Settings) -> Result<Self, Failure> {
        if endpoints.is_empty() {
            return Err(Failure::new(Exit::Connection, "etcdclient: no available endpoints"));
        }
        let login = match &settings.login {
            Some(login) if login.ask_password()? => Some(login.clone()),
            Some(_) | None => None,
        };
        let endpoints = endpoints.iter().map(|text| {
            let target = dial_target(text, settings, b"h2")?;
            Ok((endpoint(text, &target, settings)?, target))
        });
        Ok(Self {
            endpoints: endpoints.collect::<Result<_, _>>()?,
            first: Arc::default(),
            tls_error: LastTlsError::default(),
            unreachable: Arc::default(),
            leaderless: Arc::default(),
            timeout: Some(settings.command_timeout),
            login,
            dial_timeout: settings.dial_timeout,
            is_quiet: false,
        })
    }

    /// Returns the number of endpoints.
    pub fn endpoints(&self) -> usize {
        self.endpoints.len()
    }

    /// Returns the index of the endpoint that was reached last.
    pub fn current_endpoint(&self) -> usize {
        self.first.load(Ordering::Relaxed)
    }

    /// Returns how long to wait for an endpoint before trying the next, or `None` if there is only
    /// one.
    pub fn failover_timeout(&self) -> Option<Duration> {
        (self.endpoints() > 1).then_some(self.dial_timeout)
    }

    /// Returns whether a stream that failed with this status can be resumed on another endpoint, or
    /// later.
    pub fn is_transient(&self, status: &Status) -> bool {
        is_unanswered(status)
            || status.code() == Code::Internal
            || status.message() == Unavailable::TooManyRequests.status().1
            || self.should_skip_learner(status)
    }

    /// Returns whether a learner rejected the request, and there is another endpoint to try.
    fn should_skip_learner(&self, status: &Status) -> bool {
        self.endpoints() > 1 && is_of_learner(status)
    }

    /// Authenticates if there is a user and no token yet. Unary calls do this automatically. Call
    /// it before opening a stream, which cannot report an authentication failure.
    pub async fn log_in(&self) -> Result<(), Failure> {
        if self.login.as_ref().is_none_or(|login| login.known().is_some()) {
            return Ok(());
        }
        let failed = |text: &str| Failure::new(Exit::Connection, text);
        // An endpoint that drops packets uses up its whole timeout.
        let limit = self.dial_timeout.saturating_mul(u32::try_from(self.endpoints()).unwrap_or(1));
        match tokio::time::timeout(limit, self.connect_any(0)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(failed(&error_text(&status))),
            Err(_) => {
                self.log_connection_errors();
                Err(failed(DEADLINE_EXCEEDED))
            }
        }
    }

    /// Makes one call, at the first endpoint that can be reached.
    pub async fn call<T: Send + 'static, F>(
        &self,
        retry: RetryPolicy,
        send: impl Fn(UserChannel) -> F + Sync,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let erase = |response: Response<T>| Box::new(response.into_inner()) as AnyResponse;
        let send = |channel| send(channel).map_ok(erase).boxed();
        let response = self.call_erased(retry, &send).await?;
        Ok(*response.downcast().expect("the response has the type that `send` returns"))
    }

    /// Not generic, and boxed, so that the retry logic is compiled once for all methods.
    fn call_erased<'a>(
        &'a self,
        retry: RetryPolicy,
        send: &'a AnyCall<'a>,
    ) -> BoxFuture<'a, Result<AnyResponse, Failure>> {
        self.call_authenticated(retry, send).boxed()
    }

    async fn call_authenticated(
        &self,
        retry: RetryPolicy,
        send: &AnyCall<'_>,
    ) -> Result<AnyResponse, Failure> {
        self.log_in().await?;
        let mut result = self.in_time(self.attempt(retry, send)).await?;
        if let Err(status) = &result
            && self.drop_refused_token(status.message())
        {
            self.log_in().await?;
            result = self.in_time(self.attempt(retry, send)).await?;
        }
        match result {
            Ok(result) => Ok(result),
            Err(status) => {
                self.log_tls_error();
                Err(refusal(&status))
            }
        }
    }

    /// Takes the last TLS error, if it has not been reported yet.
    pub fn take_tls_error(&self) -> Option<String> {
        self.tls_error.take()
    }

    /// Returns the pause after all endpoints failed. It is longer for TLS errors, which take longer
    /// to fix than a restart.
    fn pause(&self) -> Duration {
        if self.tls_error.is_set() { TLS_PAUSE } else { PAUSE }
    }

    fn log_tls_error(&self) {
        if let Some(reason) = self.tls_error.take() {
            log("warn", &reason);
        }
    }

    /// Logs the connection errors that may explain a timeout.
    fn log_connection_errors(&self) {
        self.log_tls_error();
        if let Some(index) = self.leaderless().take() {
            let (_, target) = &self.endpoints[index];
            log("warn", &format!("{target} responds with \"no leader\""));
        }
        for (endpoint, reason) in self.unreachable().iter_mut() {
            if let Some(reason) = reason.take() {
                log("warn", &format!("cannot connect to {endpoint}: {reason}"));
            }
        }
    }

    fn leaderless(&self) -> std::sync::MutexGuard<'_, Option<usize>> {
        self.leaderless.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn unreachable(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Option<String>>> {
        self.unreachable.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `work` with the timeout of a call.
    pub async fn in_time<Done>(&self, work: impl Future<Output = Done>) -> Result<Done, Failure> {
        let Some(limit) = self.timeout else { return Ok(self.without_timeout(work).await) };
        let timed_out = |_| {
            self.log_connection_errors();
            Failure::new(Exit::Error, DEADLINE_EXCEEDED)
        };
        tokio::time::timeout(limit, work).await.map_err(timed_out)
    }

    /// Runs `work` to completion, and warns if no endpoint is reachable.
    async fn without_timeout<Done>(&self, work: impl Future<Output = Done>) -> Done {
        let mut work = pin!(work);
        loop {
            match tokio::time::timeout(self.dial_timeout.max(MIN_WARNING_DELAY), &mut work).await {
                Ok(done) => return done,
                Err(_) if self.is_quiet => {}
                Err(_) if self.unreachable().len() == self.endpoints() => {
                    self.log_connection_errors();
                }
                Err(_) => {}
            }
        }
    }

    /// Connects for a stream, trying the endpoints in turn from the given index, without a timeout.
    /// Fails only if authentication does.
    pub async fn connect(&self, start: usize) -> Result<Connected, Status> {
        let connected = self.without_timeout(self.connect_any(start)).await;
        // An idle token expires after minutes, and a stream uses its token only when it opens.
        self.login.iter().for_each(Login::forget);
        connected
    }

    /// Opens `count` connections, round-robin across the endpoints. They share one token.
    pub async fn connections(&self, count: usize) -> Result<Vec<UserChannel>, Failure> {
        self.log_in().await?;
        let mut channels = Vec::with_capacity(count);
        for index in 0..count {
            let connected = self.in_time(self.connect_any(index)).await?;
            channels.push(connected.map_err(|status| refusal(&status))?.channel);
        }
        Ok(channels)
    }

    /// Discards the token if `message` rejects it. Returns true in that case, so that the caller
    /// can retry.
    pub fn drop_refused_token(&self, message: &str) -> bool {
        let Some(login) = self.login.as_ref().filter(|it| it.can_authenticate()) else {
            return false;
        };
        let is_rejected = credentials::is_refused_token(message);
        if is_rejected {
            login.forget();
        }
        is_rejected
    }

    async fn connect_any(&self, place: usize) -> Result<Connected, Status> {
        for place in place.. {
            let place = place % self.endpoints.len();
            if let Some((channel, token)) = self.open(place).await? {
                return Ok(Connected { channel: InterceptedService::new(channel, token), place });
            }
            if place + 1 == self.endpoints.len() {
                let pause = self.pause();
                self.log_tls_error();
                tokio::time::sleep(pause).await;
            }
        }
        unreachable!("the range is unbounded");
    }

    /// Tries the endpoints in turn until one responds.
    async fn attempt(&self, retry: RetryPolicy, send: &AnyCall<'_>) -> Result<AnyResponse, Status> {
        let (count, first) = (self.endpoints(), self.current_endpoint());
        let mut needs_leader = count > 1 && retry == RetryPolicy::Harmless;
        loop {
            let mut rejection = None;
            for index in (first..count).chain(0..first) {
                let Some((channel, token)) = self.open(index).await? else { continue };
                let channel = InterceptedService::new(channel, token.needing_leader(needs_leader));
                let mut result = send(channel.clone()).await;
                // With no other endpoint, retry on the same connection, so that the member reports
                // its reason.
                if self.endpoints.len() == 1 && result.as_ref().is_err_and(is_unprocessed) {
                    result = send(channel).await;
                }
                *self.leaderless() = result.as_ref().is_err_and(is_leaderless).then_some(index);
                match result {
                    Err(status) if is_unanswered(&status) && retry != RetryPolicy::Never => {}
                    Err(status) if is_leaderless(&status) => rejection = Some(status),
                    Err(status) if is_unprocessed(&status) || self.should_skip_learner(&status) => {
                    }
                    result => return result,
                }
            }
            if let Some(status) = rejection {
                return Err(status);
            }
            needs_leader = false;
            tokio::time::sleep(self.pause()).await;
        }
    }

    /// Connects to one endpoint, and authenticates if needed. Returns `None` if it is unavailable.
    async fn open(&self, index: usize) -> Result<Option<(Channel, Token)>, Status> {
        let (endpoint, target) = &self.endpoints[index];
        let (name, connector) =
            (target.to_string(), Connector::new(target.clone(), self.tls_error.clone()));
        let channel = match connector.channel(endpoint, self.failover_timeout()).await {
            Ok(channel) => channel,
            Err(reason) => {
                // TLS errors are reported separately.
                if !self.tls_error.is_set() {
                    self.unreachable().entry(name).or_insert(Some(reason));
                }
                return Ok(None);
            }
        };
        self.unreachable().remove(&name);
        self.first.store(index, Ordering::Relaxed);
        let token = match &self.login {
            Some(login) => login.token(channel.clone()).await,
            None => Ok(Token::default()),
        };
        match token {
            Ok(token) => Ok(Some((channel, token))),
            Err(status) if is_unanswered(&status) || self.should_skip_learner(&status) => Ok(None),
            Err(status) => Err(status),
        }
    }
}

/// Parses an endpoint, and loads its TLS configuration with `protocol` for ALPN.
pub fn dial_target(
    text: &str,
    settings: &Settings,
    protocol: &'static [u8],
) -> Result<DialTarget, Failure> {
    let invalid = |reason: String| Failure::new(Exit::Arguments, reason);
    let url = Url::of_endpoint(text, settings.is_secure).map_err(invalid)?;
    if let Some(flag) = settings.plaintext_needs
        && !url.is_secure()
        && !url.is_file()
    {
        let address = url.authority();
        return Err(invalid(format!(
            "http://{address} is a plaintext endpoint, but the flags ask for TLS; use an https:// \
             endpoint, or allow plaintext with {flag}"
        )));
    }
    let tls = if url.is_secure() || settings.plaintext_needs.is_some() {
        let tls = tls::client::Client::new(settings.tls.clone(), protocol);
        Some(Arc::new(tls.map_err(|reason| Failure::new(Exit::Error, reason))?))
    } else {
        None
    };
    Ok(DialTarget { url, tls })
}

/// Builds the gRPC channel settings for an endpoint.
pub fn endpoint(text: &str, target: &DialTarget, settings: &Settings) -> Result<Endpoint, Failure> {
    let scheme = if target.tls.is_some() { "https" } else { "http" };
    let address = target.url.authority();
    let invalid = || Failure::new(Exit::Arguments, format!("{text}: no valid endpoint"));
    let origin = format!("{scheme}://{address}").parse().map_err(|_| invalid())?;
    // Our connector handles TLS. With `https`, tonic would require its own TLS if that feature is
    // enabled.
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|_| invalid())?;
    Ok(endpoint
        .origin(origin)
        .connect_timeout(settings.dial_timeout)
        .http2_keep_alive_interval(settings.keepalive_time.max(MIN_KEEPALIVE))
        .keep_alive_timeout(settings.keepalive_timeout)
        .max_frame_size(MAX_FRAME_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW)
        // Otherwise responses to canceled calls would accumulate until the library assumes an
        // attack.
        .http2_max_local_error_reset_streams(None)
        .tcp_nodelay(true))
}

/// Builds a request that a member without a leader rejects instead of delaying.
pub fn with_leader<Message>(message: Message) -> Request<Message> {
    require_leader(Request::new(message))
}

/// Returns the revision in a response header, or 0 if there is no header.
pub fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}
