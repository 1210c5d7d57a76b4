//! The request log: one line per client request, with `--log-requests` or at the debug level.
//!
//! ```text
//!   transport   begin, follow    method, address; result and duration
//!   member      note_call        user, keys
//!               note_response    revision
//! ```
//!
//! The layers share the line through a task-local variable. It is written when the response is
//! ready, or when the client gives up, because a write may be applied even then. A request that is
//! not logged allocates nothing.
//!
//! Invariants:
//! - A line contains no value, password, password hash or token.
//! - With `--log-requests`, a response waits until its line is written, and no request starts
//!   while a log buffer is full. Otherwise clients that retry would grow it without limit.

mod describe;
mod outcome;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use clap::ValueEnum;
use http::{Method as HttpMethod, Request, Response};
use parking_lot::Mutex;
use quorate_common::grpc::protocol::is_grpc;
use quorate_common::logging::{REQUESTS, outputs};
use quorate_common::net::remote::Remote;
use quorate_core::api::etcdserverpb::WatchCreateRequest;
use quorate_core::api::{Credentials, Subject};
use quorate_core::request::{TxnKind, txn_kind};
use quorate_core::router::{Call, Caller, Request as RouterRequest, Response as RouterResponse};
use tonic::body::Body;
use tonic::codegen::BoxFuture;
use tracing::Level;

use self::outcome::{Effect, Outcome};
use crate::member::Member;

/// The gRPC methods that change neither keys nor the cluster. `Txn` and `Alarm` depend on the
/// request.
const READS: [&str; 22] = [
    "AuthStatus",
    "Authenticate",
    "Check",
    "Hash",
    "HashKV",
    "Leader",
    "LeaseKeepAlive",
    "LeaseLeases",
    "LeaseTimeToLive",
    "List",
    "MemberList",
    "Observe",
    "Range",
    "RangeStream",
    "RoleGet",
    "RoleList",
    "Snapshot",
    "Status",
    "Usage",
    "UserGet",
    "UserList",
    "Watch",
];

/// The methods that must be decoded to know whether they write.
const MAY_READ: [&str; 2] = ["/etcdserverpb.KV/Txn", "/etcdserverpb.Maintenance/Alarm"];

/// The length at which the name of an unknown method is truncated.
const MAX_METHOD: usize = 100;

tokio::task_local! {
    static CURRENT: Option<Arc<Line>>;
}

/// The values of `--log-requests`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum LogRequests {
    None,
    Writes,
    All,
}

/// A request in progress. Dropping it writes its line.
pub(crate) struct Logged {
    line: Arc<Line>,
    outcome: Outcome,
}

struct Line {
    member: Arc<Member>,
    method: String,
    remote: Option<SocketAddr>,
    begin: Instant,
    notes: Mutex<Notes>,
}

/// What the member has learned about a request.
#[derive(Default)]
struct Notes {
    is_read: bool,
    /// Whether the log buffers have had space for it. Until then, it has no effect.
    is_admitted: bool,
    /// None unless the request was decoded and reached the router.
    credentials: Option<Credentials>,
    /// The user, if it is known without the credentials.
    user: Option<Arc<str>>,
    request: Option<String>,
    effect: Effect,
}

impl LogRequests {
    /// Returns the level at which a request is logged, if it is.
    fn level(self, is_read: bool) -> Option<Level> {
        if self == Self::All || (self == Self::Writes && !is_read) {
            return Some(Level::INFO);
        }
        tracing::enabled!(target: REQUESTS, Level::DEBUG).then_some(Level::DEBUG)
    }
}

/// Starts the line of a gRPC request, which may come from the JSON gateway.
pub(crate) fn begin_grpc(member: &Arc<Member>, path: &str, remote: &Remote) -> Option<Logged> {
    member.log_requests.level(false)?;
    let is_read = path.rsplit_once('/').is_some_and(|(_, method)| READS.contains(&method));
    Logged::new(member, format_args!("{path:.MAX_METHOD$}"), is_read, remote)
}

/// Starts the line of a request to the v2 API.
pub(crate) fn begin_v2<B>(
    member: &Arc<Member>,
    request: &Request<B>,
    remote: &Remote,
) -> Option<Logged> {
    let is_read = [HttpMethod::GET, HttpMethod::HEAD].contains(request.method());
    let (verb, resource) = (request.method().as_str(), request.uri().path().split('/').nth(2));
    let resource = resource.unwrap_or_default();
    let method = format_args!("{verb:.MAX_METHOD$} /v2/{resource:.MAX_METHOD$}");
    Logged::new(member, method, is_read, remote)
}

/// Makes `response` collect the notes for its line, and write it.
pub(crate) fn follow(
    logged: Option<Logged>,
    response: BoxFuture<Response<Body>, Infallible>,
) -> BoxFuture<Response<Body>, Infallible> {
    let Some(mut logged) = logged else { return response };
    Box::pin(async move {
        let line = Arc::clone(&logged.line);
        if !MAY_READ.contains(&line.method.as_str()) {
            line.admit().await;
        }
        let Ok(response) = CURRENT.scope(Some(Arc::clone(&line)), response).await;
        line.admit().await; // It may have been rejected before it made a call.
        logged.finish(&response);
        drop(logged);
        line.written().await;
        Ok(response)
    })
}

/// Lets a task that the current request spawns add to its line.
pub(crate) fn inherit<F: Future>(task: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(current(), task)
}

/// Notes a call of the current request. If it makes several, the line describes the first that has
/// any details. The call must await the returned future, if any.
pub(crate) fn note_call(call: &Call) -> Option<Pin<Box<impl Future<Output = ()> + use<>>>> {
    let line = current()?;
    let Caller::Client { credentials, .. } = &call.caller else { return None };
    let mut notes = line.notes.lock();
    if notes.credentials.replace(credentials.clone()).is_none() {
        notes.is_read |= only_reads(&call.request);
    }
    if let RouterRequest::LogIn { user, .. } = &call.request {
        notes.user = Some(user.as_str().into());
    }
    if notes.request.is_none() && line.member.log_requests.level(notes.is_read).is_some() {
        notes.request = describe::request(&call.request, || line.member.store());
    }
    let is_admitted = notes.is_admitted;
    drop(notes);
    (!is_admitted).then(|| Box::pin(async move { line.admit().await }))
}

/// Notes the result of a call of the current request.
pub(crate) fn note_response(response: &RouterResponse) {
    current().inspect(|line| line.notes.lock().effect.note(response));
}

/// Logs the creation of a watcher on the current stream.
pub(crate) async fn log_watch(client: &Subject, create: &WatchCreateRequest) {
    let Some(stream) = current() else { return };
    let Line { member, method, remote, .. } = &*stream;
    let (outcome, effect) = outcome::of_watch(&member.store(), client, create);
    let user = client.login().map(|login| Arc::clone(&login.user));
    let request = Some(describe::watch(create));
    let notes = Mutex::new(Notes { is_read: true, user, request, effect, ..Notes::default() });
    let (member, method) = (Arc::clone(member), method.clone());
    Line { member, method, remote: *remote, begin: Instant::now(), notes }.write(&outcome);
    stream.written().await;
}

/// Whether a request of a method that can write does not.
fn only_reads(request: &RouterRequest) -> bool {
    matches!(request, RouterRequest::Alarms(_))
        || matches!(request, RouterRequest::Txn(txn) if txn_kind(txn) != TxnKind::Write)
}

fn current() -> Option<Arc<Line>> {
    // Outside of a logged request, the variable is not set.
    CURRENT.try_with(Option::clone).ok().flatten()
}

impl Logged {
    fn new(
        member: &Arc<Member>,
        method: std::fmt::Arguments<'_>,
        is_read: bool,
        remote: &Remote,
    ) -> Option<Self> {
        member.log_requests.level(is_read)?;
        let line = Line {
            member: Arc::clone(member),
            method: method.to_string(),
            remote: remote.address,
            begin: Instant::now(),
            notes: Mutex::new(Notes { is_read, ..Notes::default() }),
        };
        Some(Self { line: Arc::new(line), outcome: Outcome::canceled() })
    }

    fn finish(&mut self, response: &Response<Body>) {
        self.outcome = if is_grpc(response.headers()) {
            Outcome::of_grpc(response.headers(), self.line.notes.lock().credentials.is_some())
        } else {
            Outcome::of_http(response.status())
        };
    }
}

impl Drop for Logged {
    fn drop(&mut self) {
        if !self.line.needs_admission() || outputs::admits_requests() {
            self.line.write(&self.outcome);
        }
    }
}

impl Line {
    /// Whether `--log-requests` selects it. Lines of the debug level may be dropped.
    fn is_required(&self) -> bool {
        self.member.log_requests.level(self.notes.lock().is_read) == Some(Level::INFO)
    }

    fn needs_admission(&self) -> bool {
        self.is_required() && !self.notes.lock().is_admitted
    }

    async fn admit(&self) {
        if self.needs_admission() {
            outputs::admit_request().await;
            self.notes.lock().is_admitted = true;
        }
    }

    async fn written(&self) {
        if self.is_required() {
            outputs::written().await;
        }
    }

    fn write(&self, outcome: &Outcome) {
        let notes = self.notes.lock();
        let Some(level) = self.member.log_requests.level(notes.is_read) else { return };
        let user = notes.user.clone().or_else(|| self.user(notes.credentials.as_ref()?));
        let user = user.map(|user| describe::truncated(&user).to_owned());
        let Effect { revision, succeeded, deleted, lease, v2_error, .. } = notes.effect;
        let error = outcome.error.clone().or_else(|| v2_error.map(|reason| reason.to_string()));
        macro_rules! write_at {
            ($level:expr) => {
                tracing::event!(
                    target: REQUESTS,
                    $level,
                    user,
                    remote = self.remote.map(display),
                    method = self.method,
                    request = notes.request.as_ref().map(display),
                    revision,
                    succeeded,
                    deleted,
                    lease = lease.map(describe::lease_id),
                    result = outcome.result,
                    error,
                    took = ?self.begin.elapsed(),
                    "client request"
                )
            };
        }
        // The level of a call site must be a constant.
        if level == Level::INFO { write_at!(Level::INFO) } else { write_at!(Level::DEBUG) }
    }

    /// Resolves the user. A token is looked up only now, because this member may not have known it
    /// when the request arrived.
    fn user(&self, credentials: &Credentials) -> Option<Arc<str>> {
        match credentials {
            Credentials::Token(token) => {
                self.member.auth.lookup_token(token).map(|login| login.user)
            }
            Credentials::Signed(login) | Credentials::Proven(login) => {
                Some(Arc::clone(&login.user))
            }
            Credentials::Certificate(name) => Some(Arc::clone(name)),
            Credentials::None | Credentials::Invalid => None,
        }
    }
}
