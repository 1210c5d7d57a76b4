//! Calls to a cluster: which endpoint gets them, how long they may take, when they are repeated.
//!
//! ```text
//! endpoints a, b, c    connect to a ... refused --> b ... connected --> call
//!                      after c again a, until the command times out
//! ```
//!
//! The kernel accepts connections for a process that hangs, so an endpoint is reached only when it has said something.
//! If an endpoint cannot be reached, any command can be sent to the next one. But after the answer
//! "unavailable", or if the connection breaks during a call, the command may have been carried out:
//! then only reads are repeated. Those that need a leader go first to a member that has one.
//!
//! Streams outlive their connections. The commands that use them open them again at the next
//! endpoint ([`Client::connect`]) if [`Client::is_transient`] says that this may help.
//!
//! If there is a user, its login precedes everything else. A call whose token is refused has changed
//! nothing, so any call is made again then, once.
//!
//! Not here: TLS (`connector.rs`), what a login is (`credentials.rs`), what a status says (`status.rs`), the
//! requests (`node/cli/src/ctl/kv.rs`, `node/cli/src/ctl/lease.rs` and so on).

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

/// The same after a TLS connection was refused.
const TLS_PAUSE: Duration = Duration::from_secs(1);

/// How long a command without a time limit waits at least before it says that it reaches nobody.
const SHORTEST_SILENCE: Duration = Duration::from_secs(1);

/// The largest part of an answer that a server may send at once. Each has its price at both ends, which
/// counts for a backup.
const FRAME: u32 = 1 << 20;
/// The HTTP/2 library ends a connection whose unread frames, at 256 bytes each, come to half of its window. With this one, a
/// stream's own window stops small events before that.
const CONNECTION_WINDOW: u32 = 64 << 20;

/// Servers disconnect a client that pings more often. Go's client has the same minimum.
const SHORTEST_KEEPALIVE: Duration = Duration::from_secs(10);

/// The error when the time is over.
const LATE: &str = "context deadline exceeded";

/// A client of a cluster.
#[derive(Clone)]
pub struct Client {
    endpoints: Vec<(Endpoint, Place)>,
    /// The endpoint that was reached last: the next call begins there.
    first: Arc<AtomicUsize>,
    trouble: Trouble,
    /// The endpoints that could not be reached when they were last tried, and why, unless that was told.
    unreached: Arc<Mutex<BTreeMap<String, Option<String>>>>,
    /// How long a call may take, with all its attempts. None: for ever.
    limit: Option<Duration>,
    /// The user, if the calls are somebody's.
    login: Option<Login>,
    /// How long it may take to reach an endpoint, and to log in there.
    dial_timeout: Duration,
    /// Whether it says nothing while it waits without a limit.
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

/// Whether a call may be repeated if it is not known whether it was carried out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Repeat {
    /// It changes nothing.
    Harmless,
    /// The same, and a member answers it without a leader.
    Local,
    /// It would change something twice.
    Never,
}

impl Repeat {
    /// That of a read.
    pub fn of_read(is_serializable: bool) -> Self {
        if is_serializable { Self::Local } else { Self::Harmless }
    }
}

impl Client {
    /// A client for all endpoints of the settings.
    pub fn new(settings: &Settings) -> Result<Self, Failure> {
        Self::to(&settings.endpoints, settings)
    }

    /// The same without the default timeout: it applies only if the user has given one. For
    /// commands that can run for ever.
    pub fn with_given_timeout(settings: &Settings) -> Result<Self, Failure> {
        let limit = settings.is_timeout_given.then_some(settings.command_timeout);
        Ok(Self { limit, ..Self::new(settings)? })
    }

    /// The same client with another limit for each call.
    pub fn within(self, limit: Duration) -> Self {
        Self { limit: Some(limit), ..self }
    }

    /// The same for a program that has a log of its own.
    pub fn quiet(self) -> Self {
        Self { is_quiet: true, ..self }
    }

    /// A client for these endpoints only.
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

    /// How many endpoints there are.
    pub fn endpoints(&self) -> usize {
        self.endpoints.len()
    }

    /// The index of the one that was reached last.
    pub fn place(&self) -> usize {
        self.first.load(Ordering::Relaxed)
    }

    /// How long an endpoint may say nothing before the next one is asked; none if there is no other.
    pub fn patience(&self) -> Option<Duration> {
        (self.endpoints() > 1).then_some(self.dial_timeout)
    }

    /// Whether a stream that ended with this status can be continued elsewhere, or later.
    pub fn is_transient(&self, status: &Status) -> bool {
        is_unanswered(status)
            || status.code() == Code::Internal
            || status.message() == Unavailable::TooManyRequests.status().1
            || self.is_for_another(status)
    }

    /// Whether another endpoint may do what this one has refused.
    fn is_for_another(&self, status: &Status) -> bool {
        self.endpoints() > 1 && is_of_learner(status)
    }

    /// Logs in, unless that is done or there is no user. Calls do it by themselves. Whoever opens a
    /// stream does it first, because a stream cannot tell that the login was refused.
    pub async fn log_in(&self) -> Result<(), Failure> {
        if self.login.as_ref().is_none_or(|login| login.known().is_some()) {
            return Ok(());
        }
        let failed = |text: &str| Failure::new(Exit::Connection, text);
        // An endpoint that drops packets takes all of its time.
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
        Ok(*response.downcast().expect("the response has the type that `ask` returns"))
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

    /// Why the last TLS connection did not come about, if that was not told yet.
    pub fn trouble(&self) -> Option<String> {
        self.trouble.take()
    }

    /// The pause after all endpoints were tried. Certificates do not change as soon as a server comes
    /// back.
    fn pause(&self) -> Duration {
        if self.trouble.is_set() { TLS_PAUSE } else { PAUSE }
    }

    fn log_trouble(&self) {
        if let Some(why) = self.trouble.take() {
            log("warn", &why);
        }
    }

    /// Why there was no answer in time, as far as that is known.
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

    /// Waits for `work`, but no longer than a call may take.
    pub async fn in_time<Done>(&self, work: impl Future<Output = Done>) -> Result<Done, Failure> {
        let Some(limit) = self.limit else { return Ok(self.without_limit(work).await) };
        let late = |_| {
            self.log_delay();
            Failure::new(Exit::Error, LATE)
        };
        tokio::time::timeout(limit, work).await.map_err(late)
    }

    /// Waits for `work` however long it takes, and says so if no endpoint can be reached.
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

    /// Connects to the first endpoint that can be reached from the one at `place` on, however
    /// long that takes, for a stream. The error is the refusal of the login.
    pub async fn connect(&self, place: usize) -> Result<Connected, Status> {
        let connected = self.without_limit(self.reach(place)).await;
        // A token expires if it is not used for minutes, and a stream uses it at its beginning only.
        self.login.iter().for_each(Login::forget);
        connected
    }

    /// Makes so many connections, to the endpoints in turn. They share one login.
    pub async fn connections(&self, count: usize) -> Result<Vec<UserChannel>, Failure> {
        self.log_in().await?;
        let mut channels = Vec::with_capacity(count);
        for place in 0..count {
            let connected = self.in_time(self.reach(place)).await?;
            channels.push(connected.map_err(|status| refusal(&status))?.channel);
        }
        Ok(channels)
    }

    /// Whether this is the refusal of a token. Then it is dropped, and what has failed can be tried
    /// again.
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
        unreachable!("the round has no end");
    }

    /// Tries the endpoints in turn until one has answered.
    async fn attempt(&self, repeat: Repeat, ask: &AnyCall<'_>) -> Result<AnyResponse, Status> {
        let (count, first) = (self.endpoints(), self.place());
        let mut needs_leader = count > 1 && repeat == Repeat::Harmless;
        loop {
            for place in (first..count).chain(0..first) {
                let Some((channel, token)) = self.open(place).await? else { continue };
                let channel = InterceptedService::new(channel, token.needing_leader(needs_leader));
                let mut answer = ask(channel.clone()).await;
                // Whoever has no other member to ask is told why if he insists.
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

    /// Connects to one endpoint, and logs in there if that is not done. None if it does not answer.
    async fn open(&self, place: usize) -> Result<Option<(Channel, Token)>, Status> {
        let (endpoint, at) = &self.endpoints[place];
        let (name, connector) = (at.to_string(), Connector::new(at.clone(), self.trouble.clone()));
        let channel = match connector.channel(endpoint, self.patience()).await {
            Ok(channel) => channel,
            Err(why) => {
                // What is wrong with TLS is told in its own words.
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

/// Where an endpoint is, as the user wrote it, and the protocol to speak there inside of TLS.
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

/// How calls to a place are made.
pub fn endpoint(text: &str, place: &Place, settings: &Settings) -> Result<Endpoint, Failure> {
    let scheme = if place.tls.is_some() { "https" } else { "http" };
    let address = place.url.authority();
    let refused = || Failure::new(Exit::Arguments, format!("{text}: no valid endpoint"));
    let origin = format!("{scheme}://{address}").parse().map_err(|_| refused())?;
    // TLS is ours. Tonic, where it is built with its own, would ask for that with `https`.
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|_| refused())?;
    Ok(endpoint
        .origin(origin)
        .connect_timeout(settings.dial_timeout)
        .http2_keep_alive_interval(settings.keepalive_time.max(SHORTEST_KEEPALIVE))
        .keep_alive_timeout(settings.keepalive_timeout)
        .max_frame_size(FRAME)
        .initial_connection_window_size(CONNECTION_WINDOW)
        // Answers to calls that were given up would count as an attack, in all the life of a connection.
        .http2_max_local_error_reset_streams(None)
        .tcp_nodelay(true))
}

/// A request that a member without a leader refuses, instead of letting it wait.
pub fn with_leader<Message>(message: Message) -> Request<Message> {
    require_leader(Request::new(message))
}

/// The revision of the store when it gave an answer with this header.
pub fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}
