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
//! are retried. Linearizable reads first try the members that have a leader.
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

use crate::connector::{Connector, Place, Trouble};
use crate::credentials::{self, Login, Token, require_leader};
use crate::failure::{Exit, Failure};
use crate::log::log;
use crate::settings::Settings;
use crate::status::{error_text, is_of_learner, is_unanswered, is_unprocessed, refusal};

/// Pause before an endpoint is tried again.
pub const PAUSE: Duration = Duration::from_millis(25);

/// The pause after a TLS failure.
const TLS_PAUSE: Duration = Duration::from_secs(1);

/// The minimum wait before a command without a timeout warns that no endpoint is reachable.
const SHORTEST_SILENCE: Duration = Duration::from_secs(1);

/// The maximum HTTP/2 frame size. Large frames reduce the overhead of downloading a snapshot.
const FRAME: u32 = 1 << 20;
/// The HTTP/2 library closes a connection whose unread frames, at 256 bytes each, total half of its
/// window. At this size, a stream's own window throttles small events first.
const CONNECTION_WINDOW: u32 = 64 << 20;

/// Servers disconnect a client that pings more often. Go's client has the same minimum.
const SHORTEST_KEEPALIVE: Duration = Duration::from_secs(10);

const LATE: &str = "context deadline exceeded";

/// A client of a cluster.
#[derive(Clone)]
pub struct Client {
    endpoints: Vec<(Endpoint, Place)>,
    /// The endpoint that was reached last: the next call begins there.
    first: Arc<AtomicUsize>,
    trouble: Trouble,
    /// The endpoints whose last connection attempt failed, with the error if it has not been logged
    /// yet.
    unreached: Arc<Mutex<BTreeMap<String, Option<String>>>>,
    /// The timeout of a call, including its retries.
    limit: Option<Duration>,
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
pub enum Repeat {
    /// The call has no side effects, so it may be retried.
    Harmless,
    /// Like `Harmless`, but a member can serve the call without a leader.
    Local,
    /// A retry could apply the change twice.
    Never,
}

impl Repeat {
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
        let limit = settings.is_timeout_given.then_some(settings.command_timeout);
        Ok(Self { limit, ..Self::new(settings)? })
    }

    /// Sets the timeout of each call.
    pub fn within(self, limit: Duration) -> Self {
        Self { limit: Some(limit), ..self }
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
            let place = place(text, settings, b"h2")?;
            Ok((endpoint(text, &place, settings)?, place))
        });
        Ok(Self {
            endpoints: endpoints.collect::<Result<_, _>>()?,
            first: Arc::default(),
            trouble: Trouble::default(),
            unreached: Arc::default(),
            limit: Some(settings.command_timeout),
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
    pub fn place(&self) -> usize {
        self.first.load(Ordering::Relaxed)
    }

    /// Returns how long to wait for an endpoint before trying the next, or `None` if there is only
    /// one.
    pub fn patience(&self) -> Option<Duration> {
        (self.endpoints() > 1).then_some(self.dial_timeout)
    }

    /// Returns whether a stream that failed with this status can be resumed on another endpoint, or
    /// later.
    pub fn is_transient(&self, status: &Status) -> bool {
        is_unanswered(status)
            || status.code() == Code::Internal
            || status.message() == Unavailable::TooManyRequests.status().1
            || self.is_for_another(status)
    }

    /// Returns whether a learner rejected the request, and there is another endpoint to try.
    fn is_for_another(&self, status: &Status) -> bool {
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
        match tokio::time::timeout(limit, self.reach(0)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(failed(&error_text(&status))),
            Err(_) => {
                self.log_delay();
                Err(failed(LATE))
            }
        }
    }

    /// Makes one call, at the first endpoint that can be reached.
    pub async fn call<Answer: Send + 'static, Waiting>(
        &self,
        repeat: Repeat,
        ask: impl Fn(UserChannel) -> Waiting + Sync,
    ) -> Result<Answer, Failure>
    where
        Waiting: Future<Output = Result<Response<Answer>, Status>> + Send,
    {
        let erase = |response: Response<Answer>| Box::new(response.into_inner()) as AnyResponse;
        let ask = |channel| ask(channel).map_ok(erase).boxed();
        let response = self.call_erased(repeat, &ask).await?;
        Ok(*response.downcast().expect("the response has the type that `send` returns"))
    }

    /// Not generic, and boxed, so that the retry logic is compiled once for all methods.
    fn call_erased<'a>(
        &'a self,
        repeat: Repeat,
        ask: &'a AnyCall<'a>,
    ) -> BoxFuture<'a, Result<AnyResponse, Failure>> {
        self.call_authenticated(repeat, ask).boxed()
    }

    async fn call_authenticated(
        &self,
        repeat: Repeat,
        ask: &AnyCall<'_>,
    ) -> Result<AnyResponse, Failure> {
        self.log_in().await?;
        let mut answer = self.in_time(self.attempt(repeat, ask)).await?;
        if let Err(status) = &answer
            && self.drop_refused_token(status.message())
        {
            self.log_in().await?;
            answer = self.in_time(self.attempt(repeat, ask)).await?;
        }
        match answer {
            Ok(answer) => Ok(answer),
            Err(status) => {
                self.log_trouble();
                Err(refusal(&status))
            }
        }
    }

    /// Takes the last TLS error, if it has not been reported yet.
    pub fn trouble(&self) -> Option<String> {
        self.trouble.take()
    }

    /// Returns the pause after all endpoints failed. It is longer for TLS errors, which take longer
    /// to fix than a restart.
    fn pause(&self) -> Duration {
        if self.trouble.is_set() { TLS_PAUSE } else { PAUSE }
    }

    fn log_trouble(&self) {
        if let Some(why) = self.trouble.take() {
            log("warn", &why);
        }
    }

    /// Logs the connection errors that may explain a timeout.
    fn log_delay(&self) {
        self.log_trouble();
        for (endpoint, why) in self.unreached().iter_mut() {
            if let Some(why) = why.take() {
                log("warn", &format!("cannot connect to {endpoint}: {why}"));
            }
        }
    }

    fn unreached(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Option<String>>> {
        self.unreached.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `work` with the timeout of a call.
    pub async fn in_time<Done>(&self, work: impl Future<Output = Done>) -> Result<Done, Failure> {
        let Some(limit) = self.limit else { return Ok(self.without_limit(work).await) };
        let late = |_| {
            self.log_delay();
            Failure::new(Exit::Error, LATE)
        };
        tokio::time::timeout(limit, work).await.map_err(late)
    }

    /// Runs `work` to completion, and warns if no endpoint is reachable.
    async fn without_limit<Done>(&self, work: impl Future<Output = Done>) -> Done {
        let mut work = pin!(work);
        loop {
            match tokio::time::timeout(self.dial_timeout.max(SHORTEST_SILENCE), &mut work).await {
                Ok(done) => return done,
                Err(_) if self.is_quiet => {}
                Err(_) if self.unreached().len() == self.endpoints() => self.log_delay(),
                Err(_) => {}
            }
        }
    }

    /// Connects for a stream, trying the endpoints in turn from the given index, without a timeout.
    /// Fails only if authentication does.
    pub async fn connect(&self, place: usize) -> Result<Connected, Status> {
        let connected = self.without_limit(self.reach(place)).await;
        // An idle token expires after minutes, and a stream uses its token only when it opens.
        self.login.iter().for_each(Login::forget);
        connected
    }

    /// Opens `count` connections, round-robin across the endpoints. They share one token.
    pub async fn connections(&self, count: usize) -> Result<Vec<UserChannel>, Failure> {
        self.log_in().await?;
        let mut channels = Vec::with_capacity(count);
        for place in 0..count {
            let connected = self.in_time(self.reach(place)).await?;
            channels.push(connected.map_err(|status| refusal(&status))?.channel);
        }
        Ok(channels)
    }

    /// Discards the token if `message` rejects it. Returns true in that case, so that the caller
    /// can retry.
    pub fn drop_refused_token(&self, message: &str) -> bool {
        let Some(login) = &self.login else { return false };
        let is_refused = credentials::is_refused_token(message);
        if is_refused {
            login.forget();
        }
        is_refused
    }

    async fn reach(&self, place: usize) -> Result<Connected, Status> {
        for place in place.. {
            let place = place % self.endpoints.len();
            if let Some((channel, token)) = self.open(place).await? {
                return Ok(Connected { channel: InterceptedService::new(channel, token), place });
            }
            if place + 1 == self.endpoints.len() {
                let pause = self.pause();
                self.log_trouble();
                tokio::time::sleep(pause).await;
            }
        }
        unreachable!("the range is unbounded");
    }

    /// Tries the endpoints in turn until one responds.
    async fn attempt(&self, repeat: Repeat, ask: &AnyCall<'_>) -> Result<AnyResponse, Status> {
        let (count, first) = (self.endpoints(), self.place());
        let mut needs_leader = count > 1 && repeat == Repeat::Harmless;
        loop {
            for place in (first..count).chain(0..first) {
                let Some((channel, token)) = self.open(place).await? else { continue };
                let channel = InterceptedService::new(channel, token.needing_leader(needs_leader));
                let mut answer = ask(channel.clone()).await;
                // With no other endpoint, retry on the same connection, so that the member reports
                // its reason.
                if self.endpoints.len() == 1 && answer.as_ref().is_err_and(is_unprocessed) {
                    answer = ask(channel).await;
                }
                match answer {
                    Err(status) if is_unanswered(&status) && repeat != Repeat::Never => {}
                    Err(status) if is_unprocessed(&status) || self.is_for_another(&status) => {}
                    answer => return answer,
                }
            }
            needs_leader = false;
            tokio::time::sleep(self.pause()).await;
        }
    }

    /// Connects to one endpoint, and authenticates if needed. Returns `None` if it is unavailable.
    async fn open(&self, place: usize) -> Result<Option<(Channel, Token)>, Status> {
        let (endpoint, at) = &self.endpoints[place];
        let (name, connector) = (at.to_string(), Connector::new(at.clone(), self.trouble.clone()));
        let channel = match connector.channel(endpoint, self.patience()).await {
            Ok(channel) => channel,
            Err(why) => {
                // TLS errors are reported separately.
                if !self.trouble.is_set() {
                    self.unreached().entry(name).or_insert(Some(why));
                }
                return Ok(None);
            }
        };
        self.unreached().remove(&name);
        self.first.store(place, Ordering::Relaxed);
        let token = match &self.login {
            Some(login) => login.token(channel.clone()).await,
            None => Ok(Token::default()),
        };
        match token {
            Ok(token) => Ok(Some((channel, token))),
            Err(status) if is_unanswered(&status) || self.is_for_another(&status) => Ok(None),
            Err(status) => Err(status),
        }
    }
}

/// Parses an endpoint, and loads its TLS configuration with `protocol` for ALPN.
pub fn place(text: &str, settings: &Settings, protocol: &'static [u8]) -> Result<Place, Failure> {
    let refused = |why: String| Failure::new(Exit::Arguments, why);
    let url = Url::of_endpoint(text, settings.is_secure).map_err(refused)?;
    let tls = if url.is_secure() {
        let tls = tls::client::Client::new(settings.tls.clone(), protocol);
        Some(Arc::new(tls.map_err(|why| Failure::new(Exit::Error, why))?))
    } else {
        None
    };
    Ok(Place { url, tls })
}

/// Builds the gRPC channel settings for an endpoint.
pub fn endpoint(text: &str, place: &Place, settings: &Settings) -> Result<Endpoint, Failure> {
    let scheme = if place.tls.is_some() { "https" } else { "http" };
    let address = place.url.authority();
    let refused = || Failure::new(Exit::Arguments, format!("{text}: no valid endpoint"));
    let origin = format!("{scheme}://{address}").parse().map_err(|_| refused())?;
    // Our connector handles TLS. With `https`, tonic would require its own TLS if that feature is
    // enabled.
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|_| refused())?;
    Ok(endpoint
        .origin(origin)
        .connect_timeout(settings.dial_timeout)
        .http2_keep_alive_interval(settings.keepalive_time.max(SHORTEST_KEEPALIVE))
        .keep_alive_timeout(settings.keepalive_timeout)
        .max_frame_size(FRAME)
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
