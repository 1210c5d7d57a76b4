//! The answer to a call is judged, and goes to where the call came from.
//!
//! ```text
//!   answer --header--> judges of its origin --> a client, a stream, an observer, the member itself
//! ```
//! Only a client's answer takes time on its way; the others are told at once.
//!
//! Not here: how a call comes to its answer (`calls.rs`), what a client makes of it (`clients/course.rs`).

use quorate_core::api::{Failure, Refusal, Unavailable};
use quorate_core::router::Response;

use super::calls::CallOrigin;
use super::clients::Reply;
use super::{Event, Name, World};
use crate::counters::Counter;
use crate::verdict::{Invariant, Violation};

impl World {
    /// Sends the answer to where the call came from.
    pub(super) fn tell(
        &mut self,
        member: usize,
        origin: CallOrigin,
        told: Result<Response, Failure>,
    ) {
        if let Err(Failure::Unavailable(why)) = told {
            self.count_failure(why);
        }
        let told = told.map(|response| self.with_header(member, response));
        if origin.is_own() {
            self.judge_own(member, &told);
        }
        match origin {
            CallOrigin::Client(client, number) => {
                self.check_success(member, number, &told);
                if told.is_ok() {
                    self.judge_read_of(member, client, number);
                } else if matches!(told, Err(Failure::Refused(Refusal::PermissionDenied))) {
                    self.judge_denial(member, client, number);
                } else if matches!(told, Err(Failure::Refused(Refusal::InvalidToken))) {
                    self.judge_invalid_token(member, client, number);
                }
                let reply = if self.is_broken_off(client, number, &told) {
                    Reply::Lost
                } else {
                    told.map_or_else(Reply::Failed, Reply::of)
                };
                self.check_shown_revision(member, &reply);
                self.judge_life(member, client, number, &reply);
                self.check_header(member, &reply);
                self.judge_answer(member, number, &reply);
                self.judge_stream(member, client, number, &reply);
                self.use_new_token(member, client, number, &reply);
                self.reply(origin, reply);
            }
            CallOrigin::Stream(client, stream) => {
                self.stream_opened(member, (client, stream), &told);
            }
            CallOrigin::Lock(call, _) => self.lock_answered(call, told),
            CallOrigin::Observer => self.observe(member, told),
            CallOrigin::MemberChange => self.change_answered(member, told),
            CallOrigin::FieldRead(number) => self.judge_field_read(member, number, told),
            CallOrigin::Nonsense(number) => self.judge_nonsense(member, number, &told),
            CallOrigin::Roles(number) => self.judge_roles(member, number, &told),
            CallOrigin::Signed(user, at) => self.judge_signed(member, (user, at), &told),
            CallOrigin::NewToken(number) => self.judge_new_token(member, number, &told),
            CallOrigin::Publish | CallOrigin::Resign => self.tell_member(member, origin, &told),
            CallOrigin::Compaction(number) => self.tell_compaction(member, number, told),
            CallOrigin::V2(number, since) => self.tell_v2(member, (number, since), told),
            CallOrigin::V2End => self.tell_v2_end(member, told.is_err()),
        }
    }

    /// Judges what a client is shown by the rights that it has at this moment.
    pub(super) fn judge_read_of(&mut self, member: usize, client: usize, number: u32) {
        if self.plan.settings.users > 0
            && let Some((_, request, credentials)) = self.clients.call(client, number)
        {
            let login = self.login_of(&credentials);
            self.judge_read(member, login.as_ref(), &request);
        }
    }

    /// A member never shows its clients an older state than before a restart (KV-22).
    fn check_shown_revision(&mut self, member: usize, reply: &Reply) {
        let Some(revision) = reply.revision() else { return };
        let host = &mut self.hosts[member];
        host.shown = host.shown.max(revision);
        let before = host.shown_before;
        if revision < before {
            let what = format!("{} showed revision {before}, and {revision} since", Name(member));
            self.fail(Violation { invariant: Invariant::RevisionMonotonicity, what });
        }
    }

    fn count_failure(&mut self, why: Unavailable) {
        match why {
            Unavailable::Timeout | Unavailable::TimeoutLeaderLost => {
                self.counters.count(Counter::GivenUp);
            }
            Unavailable::NeverProposed => {
                self.counters.count(Counter::GivenUp);
                self.counters.count(Counter::NeverProposed);
            }
            Unavailable::TooManyRequests => self.counters.count(Counter::Crowded),
            Unavailable::NotReady
            | Unavailable::LeaderChanged
            | Unavailable::NoLeader
            | Unavailable::Stopped
            | Unavailable::NotLeader
            | Unavailable::BadTransferee
            | Unavailable::HandoverTimeout
            | Unavailable::Unhealthy
            | Unavailable::OldMember
            | Unavailable::UnknownRelease
            | Unavailable::Learner
            | Unavailable::AnswerTooLarge => {}
        }
    }

    /// Sends an answer to a client, or the error that there will be none.
    pub(super) fn reply(&mut self, origin: CallOrigin, reply: Reply) {
        match origin {
            CallOrigin::Client(client, number) => {
                if self.clients.post(client, number, reply) {
                    self.schedule_after(
                        self.plan.settings.service,
                        Event::Reply { client, number },
                    );
                }
            }
            CallOrigin::Stream(client, stream) => self.refuse_stream((client, stream)),
            CallOrigin::Observer
            | CallOrigin::MemberChange
            | CallOrigin::FieldRead(_)
            | CallOrigin::Nonsense(_)
            | CallOrigin::Roles(_)
            | CallOrigin::Signed(..)
            | CallOrigin::NewToken(_)
            | CallOrigin::Publish
            | CallOrigin::Resign
            | CallOrigin::Lock(..)
            | CallOrigin::Compaction(_)
            | CallOrigin::V2(..)
            | CallOrigin::V2End => {}
        }
    }
}
