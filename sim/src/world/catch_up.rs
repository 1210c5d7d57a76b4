//! At the end of some runs: a follower that was cut off must catch up while others write.
//!
//! ```text
//!   cut off  --others write until the leader has discarded what it needs--> reconnected
//!            --a snapshot, and the log behind it--> keeps up for a while --> done
//! ```
//! It is not enough to send everything once. While a snapshot is sent and installed, the others go
//! on writing, and the log must still have those entries when the follower asks for them. A cluster
//! that fails at this looks healthy as soon as its clients pause, so here they do not. In half of these runs the
//! leader gets something to append in each tick: whatever waits for a quiet moment waits for ever.
//!
//! Not here: what else a cluster must show after the faults (`liveness.rs`).

use quorate_core::api::etcdserverpb::LeaseRevokeRequest;
use quorate_core::router::Request as ApiRequest;

use super::faults::links_around;
use super::{Event, Name, World};
use crate::clock::{MILLI, Micros, SECOND};
use crate::counters::Counter;
use crate::plan::{Direction, Put, PutLease, Request};

/// A follower keeps up if it has applied all but so many of the committed entries,
const NEAR: u64 = 32;
/// and must do so for this long, because right after a snapshot it always does.
const STEADY: Micros = SECOND;
/// The time between an answer and the next put of the same client.
pub(crate) const WRITE_PAUSE: Micros = 20 * MILLI;
/// How much longer this phase may take than others: a large snapshot is sent in small parts.
pub(super) const CATCH_UP: Micros = 30 * SECOND;

/// Nobody has a lease with this id.
const NO_LEASE: i64 = i64::MAX;

/// The follower that must catch up, and how far it is.
#[derive(Clone, Copy, Debug)]
pub(super) struct CatchUp {
    laggard: usize,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// It is cut off.
    Away,
    /// It is reconnected, and behind.
    Behind,
    /// It has kept up since then.
    InStep(Micros),
}

impl World {
    /// Cuts a follower off and lets the others write, if the plan says so and they are a quorum
    /// without it. Returns whether it did.
    pub(super) fn begin_catch_up(&mut self) -> bool {
        let members = self.hosts.len();
        let in_service = self.hosts.iter().filter(|host| !host.retired).count();
        let Some(leader) = self.leader() else { return false };
        if self.plan.settings.catch_up == 0 || in_service <= members / 2 + 1 {
            return false;
        }
        let mut others = (1..members).map(|step| (leader + step) % members);
        let Some(laggard) = others.find(|member| !self.hosts[*member].retired) else {
            return false;
        };
        self.trace.event(self.now, format_args!("{} is cut off", Name(laggard)));
        self.network.cut(&links_around(members, &[laggard], Direction::Both), true);
        self.catch_up = Some(CatchUp { laggard, stage: Stage::Away });
        for client in self.clients.all_probers() {
            self.write_on(client);
            self.schedule_after(1, Event::Ask { client });
        }
        true
    }

    /// Lets a prober write on while a follower must catch up or is disturbed, unless it is connected to
    /// that follower.
    pub(super) fn write_on(&mut self, client: usize) {
        let member = self.clients.member(client);
        let catches_up = self.catch_up.is_some_and(|catch_up| catch_up.laggard != member);
        if (catches_up && !self.hosts[member].retired) || self.writes_undisturbed(member) {
            let put = Put { key: client as u8, size: Some(0), lease: PutLease::None, prev: false };
            let request = self.further_request(client).unwrap_or(Request::Put(put));
            self.clients.want(client, request);
        }
    }

    /// Has the leader append an entry that changes nothing: there is no such lease.
    fn keep_leader_busy(&mut self) {
        if self.fate("busy leader").below(2) == 0 {
            return;
        }
        let Some(leader) = self.leader() else { return };
        let request = ApiRequest::LeaseRevoke(LeaseRevokeRequest { id: NO_LEASE });
        self.ask_as_operator(leader, request);
    }

    /// Checks how far the follower is.
    pub(super) fn follow_catch_up(&mut self) {
        self.keep_leader_busy();
        let Some(CatchUp { laggard, stage }) = self.catch_up else { return };
        let Some(leader) = self.leader().and_then(|member| self.hosts[member].view()) else {
            return;
        };
        let Some(follower) = self.hosts[laggard].view() else { return };
        let stage = match stage {
            Stage::Away if leader.base.index <= follower.last.index => Stage::Away,
            Stage::Away => {
                self.trace.event(self.now, format_args!("{} is let back in", Name(laggard)));
                self.network
                    .cut(&links_around(self.hosts.len(), &[laggard], Direction::Both), false);
                self.counters.count(Counter::Races);
                self.let_back_in = Some(self.now);
                Stage::Behind
            }
            Stage::Behind | Stage::InStep(_) if follower.applied.0 + NEAR < leader.commit.0 => {
                Stage::Behind
            }
            Stage::Behind => Stage::InStep(self.now),
            Stage::InStep(since) => Stage::InStep(since),
        };
        self.catch_up = Some(CatchUp { laggard, stage });
    }

    /// Whether the follower has caught up, and has kept up for a while.
    pub(super) fn has_caught_up(&self) -> bool {
        let since = self.catch_up.and_then(|catch_up| match catch_up.stage {
            Stage::Away | Stage::Behind => None,
            Stage::InStep(since) => Some(since),
        });
        since.is_some_and(|since| self.now >= since + STEADY)
    }
}
