//! Executes read requests against the store, one page at a time.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use core::mem;

use prost::Message as _;

use super::login::LogIn;
use super::stage::Stage;
use super::{Response, V2Get, V2Wait};
use crate::api::etcdserverpb::downgrade_request::DowngradeAction;
use crate::api::etcdserverpb::{
    AlarmResponse, DowngradeRequest, HashKvResponse, HashResponse, LeaseLeasesResponse,
    LeaseStatus, LeaseTimeToLiveRequest, MemberListResponse, RangeRequest, StatusResponse,
    TxnRequest,
};
use crate::api::wire::command::Action;
use crate::api::{
    Method, RequestError, Response as Applied, Subject, Unavailable, short_header, wire,
};
use crate::member::View;
use crate::store::{
    Cursor, HashCursor, HashStep, KvHash, RecordResponse, Step, Store, StreamCursor, StreamStep,
    Target, TxnCursor, TxnStep, Values, alarm_name,
};
use crate::types::{LeaseId, LeaseLife};
use crate::version::Release;

/// A read of the store, and its cursor between two pages.
#[derive(Debug)]
pub(super) enum ReadOp {
    Range(RangeRequest, Option<Cursor>),
    /// A range of which each page is sent before the next one is read.
    Stream(RangeRequest, Option<StreamCursor>),
    Txn(TxnRequest, Option<TxnCursor>),
    Hash(Option<HashCursor>),
    HashKv(i64, Option<HashCursor>),
    /// Reads the revision for a keep-alive's header.
    Renewal(LeaseId),
    TimeToLive(LeaseTimeToLiveRequest, Option<LeaseLife>),
    Leases,
    Members,
    Status,
    Alarms(i32),
    /// Validates a downgrade request.
    Downgrade(DowngradeRequest),
    /// Reads the password hash for a login.
    Password(LogIn),
    AuthStatus,
    Users,
    User(String),
    Roles,
    Role(String),
    /// Identifies the caller that opens a stream.
    Caller,
    /// Only checks the permission for this method.
    Permit(Method),
    V2Key(V2Get),
    V2Event(V2Wait),
}

impl ReadOp {
    /// Returns the method and target to authorize.
    pub(crate) fn target(&self) -> (Method, Target<'_>) {
        match self {
            Self::Range(range, _) => (Method::Range, Target::Range(range)),
            Self::Stream(range, _) => (Method::RangeStream, Target::Range(range)),
            Self::Txn(txn, _) => (Method::Txn, Target::Txn(txn)),
            Self::Hash(_) => (Method::Hash, Target::Nothing),
            Self::HashKv(..) => (Method::HashKv, Target::Nothing),
            Self::Renewal(lease) => (Method::LeaseKeepAlive, Target::Lease(*lease)),
            Self::TimeToLive(request, _) if request.keys => {
                (Method::LeaseTimeToLive, Target::KeysOfLease(LeaseId(request.id)))
            }
            Self::TimeToLive(..) => (Method::LeaseTimeToLive, Target::Nothing),
            Self::Leases => (Method::LeaseLeases, Target::Leases),
            Self::Members => (Method::MemberList, Target::Nothing),
            Self::Status => (Method::Status, Target::Nothing),
            Self::Alarms(_) => (Method::AlarmGet, Target::Nothing),
            Self::Downgrade(_) => (Method::Downgrade, Target::Nothing),
            Self::Password(_) => (Method::Authenticate, Target::Nothing),
            Self::AuthStatus => (Method::AuthStatus, Target::Nothing),
            Self::Users => (Method::UserList, Target::Nothing),
            Self::User(name) => (Method::UserGet, Target::User(name)),
            Self::Roles => (Method::RoleList, Target::Nothing),
            Self::Role(name) => (Method::RoleGet, Target::Role(name)),
            Self::Caller => (Method::Watch, Target::Nothing),
            Self::Permit(method) => (*method, Target::Nothing),
            Self::V2Key(_) | Self::V2Event(_) => (Method::V2Keys, Target::Nothing),
        }
    }

    /// Whether it returns keys or leases, which a corrupt member must not serve (MA-3). The other
    /// reads are needed to inspect and repair the cluster, or to keep leases alive.
    pub(crate) fn returns_data(&self) -> bool {
        match self {
            Self::Range(..)
            | Self::Stream(..)
            | Self::Txn(..)
            | Self::TimeToLive(..)
            | Self::Leases
            | Self::V2Key(_)
            | Self::V2Event(_) => true,
            Self::Hash(_)
            | Self::HashKv(..)
            | Self::Renewal(_)
            | Self::Members
            | Self::Status
            | Self::Alarms(_)
            | Self::Downgrade(_)
            | Self::Password(_)
            | Self::AuthStatus
            | Self::Users
            | Self::User(_)
            | Self::Roles
            | Self::Role(_)
            | Self::Caller
            | Self::Permit(_) => false,
        }
    }

    /// Whether the client has received nothing yet.
    pub(crate) fn can_restart(&self) -> bool {
        !matches!(self, Self::Stream(_, Some(cursor)) if cursor.has_sent())
    }

    /// Drops the progress of a read, and the stage that its last step returned.
    pub(crate) fn restart(&mut self, next: Option<Stage>) {
        if let Some(Stage::Send(_, range, _)) = next {
            *self = Self::Stream(range, None);
        } else if let Self::Range(_, cursor) = self {
            *cursor = None;
        } else if let Self::Stream(_, cursor) = self {
            *cursor = None;
        } else if let Self::Txn(_, cursor) = self {
            *cursor = None;
        }
    }

    /// Estimates the memory that a read of keys or leases needs, given the result of its last step.
    pub(crate) fn needed_memory(&self, next: Option<&Stage>, values: &Values) -> usize {
        match (self, next) {
            (Self::Range(_, Some(cursor)), None) => cursor.expected_memory() + values.memory(),
            (Self::Txn(_, Some(cursor)), None) => cursor.expected_memory() + values.memory(),
            (Self::Stream(..), None) => values.memory(),
            (Self::Stream(..), Some(Stage::Send(page, ..))) => page.stream_memory(),
            (Self::Stream(..), Some(Stage::Done(Response::Range(page)))) if page.is_loaded() => {
                2 * page.encoded_len(None)
            }
            (_, Some(Stage::Done(Response::Range(found)))) => found.response_memory(),
            (_, Some(Stage::Done(Response::Txn(found)))) => found.response_memory(),
            (_, Some(Stage::Done(Response::TimeToLive(keys)))) => keys.encoded_len(),
            (_, Some(Stage::Done(Response::Leases(leases)))) => leases.encoded_len(),
            (_, Some(_) | None) => 0,
        }
    }

    /// Reads one page. Returns the next stage, or `None` if another page follows.
    pub(crate) fn step(
        &mut self,
        store: &Store,
        subject: &Subject,
        view: impl FnOnce() -> View,
        page_size: usize,
        values: &mut Values,
    ) -> Result<Option<Stage>, RequestError> {
        let has_started = matches!(self, Self::Range(_, Some(_)) | Self::Stream(_, Some(_)))
            && self.can_restart();
        match self.read(store, subject, view, page_size, values) {
            // A snapshot has replaced the store. Nothing has been sent yet, so start over (KV-10).
            Err(RequestError::Compacted) if has_started => Ok(None),
            read => read,
        }
    }

    fn read(
        &mut self,
        store: &Store,
        subject: &Subject,
        view: impl FnOnce() -> View,
        page_size: usize,
        values: &mut Values,
    ) -> Result<Option<Stage>, RequestError> {
        let (header, keyspace) = (short_header(store.revision()), store.keyspace());
        Ok(Some(Stage::Done(match self {
            Self::Range(range, cursor) => {
                match keyspace.find(range, cursor.take(), page_size, values)? {
                    Step::Done(found) => Response::Range(found),
                    Step::More(next) => return Ok(save_cursor(cursor, next)),
                }
            }
            Self::Stream(range, cursor) => {
                match keyspace.stream(range, cursor.take(), page_size, values)? {
                    StreamStep::Last(found) => Response::Range(found),
                    StreamStep::More(next) => return Ok(save_cursor(cursor, next)),
                    StreamStep::Page(found, next) => {
                        return Ok(Some(Stage::Send(found, mem::take(range), next)));
                    }
                }
            }
            Self::Txn(txn, cursor) => {
                match keyspace.read_txn(txn, cursor.take(), page_size, values)? {
                    TxnStep::Done(found) => Response::Txn(found),
                    TxnStep::More(next) => return Ok(save_cursor(cursor, next)),
                }
            }
            Self::Hash(cursor) => match keyspace.hash_stored(cursor.take(), page_size, values)? {
                HashStep::Done(KvHash { hash, current, .. }) => {
                    Response::Hash(HashResponse { header: short_header(current), hash })
                }
                HashStep::More(next) => return Ok(save_cursor(cursor, next)),
            },
            Self::HashKv(revision, cursor) => {
                // The corruption check must read the current data, or it would miss later
                // corruption.
                let is_client = !matches!(subject, Subject::System);
                // A hash that has begun must act on what its last load found.
                let may_reuse = is_client && cursor.is_none();
                let step = match store.compaction_hash(*revision).filter(|_| may_reuse) {
                    Some(hash) => HashStep::Done(hash),
                    None => keyspace.hash(*revision, cursor.take(), page_size, values)?,
                };
                match step {
                    HashStep::Done(found) => Response::HashKv(HashKvResponse {
                        header: short_header(found.current),
                        hash: found.hash,
                        compact_revision: found.compacted,
                        hash_revision: found.revision,
                    }),
                    HashStep::More(next) => return Ok(save_cursor(cursor, next)),
                }
            }
            Self::Renewal(lease) => return Ok(Some(Stage::Renew(*lease, store.revision()))),
            Self::TimeToLive(request, life) => {
                Response::TimeToLive(store.time_to_live(LeaseId(request.id), *life, request.keys))
            }
            Self::Leases => {
                let leases = store.leases().map(|(id, _)| LeaseStatus { id: id.0 }).collect();
                Response::Leases(LeaseLeasesResponse { header, leases })
            }
            Self::Members => {
                // Responses of the cluster service carry no revision (CL-4).
                let members = store.members().to_vec();
                Response::Members(MemberListResponse { header: short_header(0), members })
            }
            Self::Status => Response::Status(status(store, &view())),
            Self::Alarms(kind) => {
                Response::Alarms(AlarmResponse { header, alarms: store.alarms(*kind) })
            }
            Self::Downgrade(request) => match downgrade(store, request)? {
                Some(change) => return Ok(Some(Stage::propose(Action::Downgrade(change)))),
                None => Response::Applied(Applied::Downgrade(store.downgrade_response())),
            },
            Self::Password(login) => {
                let password = store.auth().password(&login.user)?.cloned();
                let revision = store.auth().revision();
                let login = LogIn { revision, header, ..login.clone() };
                return Ok(Some(Stage::Verify(login, password)));
            }
            Self::AuthStatus => Response::AuthStatus(store.auth_status()),
            Self::Users => Response::Users(store.users()),
            Self::User(name) => Response::User(store.user(name)?),
            Self::Roles => Response::Roles(store.roles()),
            Self::Role(name) => Response::Role(store.role(name)?),
            Self::Caller => Response::Stream(subject.clone()),
            Self::Permit(_) => Response::Permitted,
            Self::V2Key(get) => Response::V2(Box::new(store.v2_get(&get.path, get.recursive))),
            Self::V2Event(wait) => {
                let found = store.v2_event(&wait.path, wait.recursive, wait.since);
                Response::V2(Box::new(found))
            }
        })))
    }
}

fn save_cursor<T>(cursor: &mut Option<T>, next: T) -> Option<Stage> {
    *cursor = Some(next);
    None
}

/// Validates a downgrade request, and returns the command to propose. There is none if the request
/// only validates, or has nothing to cancel (MA-10).
fn downgrade(
    store: &Store,
    request: &DowngradeRequest,
) -> Result<Option<wire::Downgrade>, RequestError> {
    let action =
        DowngradeAction::try_from(request.action).map_err(|_| RequestError::UnknownMethod)?;
    if action == DowngradeAction::Cancel {
        return Ok(store.version().target.map(|_| wire::Downgrade { target: None }));
    }
    let target = Release::parse(&request.version).ok_or(RequestError::WrongTargetFormat)?;
    store.version().check_target(target)?;
    let begins = action == DowngradeAction::Enable;
    Ok(begins.then(|| wire::Downgrade { target: Some(target.into()) }))
}

fn status(store: &Store, view: &View) -> StatusResponse {
    // etcdctl 3.6 and later divide by the size.
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX).max(1);
    let errors = view.leader.is_none().then(|| Unavailable::NoLeader.to_string());
    // etcd's format, including the trailing space.
    let alarms = store.alarms(0).into_iter();
    let alarms = alarms
        .map(|alarm| format!("memberID:{} alarm:{} ", alarm.member_id, alarm_name(alarm.alarm)));
    StatusResponse {
        header: short_header(store.revision()),
        db_size: signed(store.size()),
        db_size_in_use: signed(store.size_in_use()),
        leader: view.leader.map_or(0, |leader| leader.0),
        raft_index: view.commit.0,
        raft_term: view.term.0,
        raft_applied_index: store.applied().index.0,
        errors: errors.into_iter().chain(alarms).collect(),
        storage_version: store.version().release.to_semver(),
        downgrade_info: Some(store.downgrade_info()),
        ..Default::default()
    }
}
