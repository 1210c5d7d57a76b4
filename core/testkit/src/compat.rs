//! The names that 0.3.0 gave to renamed items. Each module is re-exported at its released path.
#![allow(missing_docs, reason = "each note names the documented method")]

use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use quorate_core::api::wire::command::Action;
use quorate_core::api::{Refusal, Response};
use quorate_core::discovery::{RegistryRequest, RegistryResponse};
use quorate_core::entry::Entry;
use quorate_core::lock::LockTask;
use quorate_core::member::Input;
use quorate_core::random::Random;
use quorate_core::request::{Request, RequestOutcome};
use quorate_core::types::RequestId;
use quorate_core::types::{Index, NodeId};
use quorate_core::wal::Write;

use crate::discovery::Registry;
use crate::lock::harness::LockHarness;
use crate::proxy::member::Member;
use crate::proxy::watches::World;
use crate::requests::checker::Checker;
use crate::single_member::SingleMember;
use crate::store::harness::Node;
use crate::wal::model::{EntrySizes, Model};
use crate::watch::ledger::Ledger;

pub mod backup {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::backup::full_backup as at_once;
}

pub mod footprint {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::footprint::assert_no_leaks as assert_holds_no_more;
}

pub mod lock_harness {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::lock::harness::LockHarness as Room;
}

pub mod requests_checker {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::requests::checker::Checker as Judge;
}

pub mod single_member {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::single_member::{SingleMember as Alone, bootstrap as founded};
}

pub mod store_auth {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::store::auth::{
        grant_permission as allow, grant_role as give, revoke_permission as forbid,
        revoke_role as take, with_auth_enabled as checked,
    };
}

pub mod store_harness {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::store::harness::{all_events as whole, request_id as asker};
}

pub mod store_v2 {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::store::v2::apply_change as ask;
}

pub mod wal_model {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::wal::model::{
        EntrySizes as Wildness, bootstrap_entry as founding, bootstrapped as founded,
    };
}

pub mod watch_checker {
    #[deprecated(since = "0.4.0", note = "renamed")]
    pub use crate::watch::checker::Checker as Judge;
}

impl Registry {
    #[deprecated(since = "0.4.0", note = "renamed to `respond`")]
    pub fn answer(&mut self, question: RegistryRequest) -> Option<RegistryResponse> {
        self.respond(question)
    }
}

impl LockHarness {
    #[deprecated(since = "0.4.0", note = "renamed to `advance`")]
    pub fn go_on(&mut self, who: &'static str, call: &mut LockTask) -> bool {
        self.advance(who, call)
    }
}

impl Member {
    #[deprecated(since = "0.4.0", note = "renamed to `handle`")]
    pub fn ask(&mut self, request: RequestUnion) {
        self.handle(request);
    }

    #[deprecated(since = "0.4.0", note = "renamed to `is_idle`")]
    pub fn is_at_rest(&self) -> bool {
        self.is_idle()
    }

    #[deprecated(since = "0.4.0", note = "renamed to `next_response`")]
    pub fn say(&mut self) -> Option<WatchResponse> {
        self.next_response()
    }
}

impl World {
    #[deprecated(since = "0.4.0", note = "renamed to `request_progress`")]
    pub fn ask_progress(&mut self) {
        self.request_progress();
    }
}

impl Checker {
    #[deprecated(since = "0.4.0", note = "renamed to `bootstrap_entry`")]
    pub fn founding(&self) -> Entry {
        self.bootstrap_entry()
    }

    #[deprecated(since = "0.4.0", note = "renamed to `on_request`")]
    pub fn asked(&mut self, id: RequestId, request: &Request, led: Option<NodeId>) {
        self.on_request(id, request, led);
    }

    #[deprecated(since = "0.4.0", note = "renamed to `on_response`")]
    pub fn answered(&mut self, id: RequestId, answer: &RequestOutcome, applied: Index) {
        self.on_response(id, answer, applied);
    }

    #[deprecated(since = "0.4.0", note = "renamed to `on_leader_moved`")]
    pub fn moved(&mut self, id: RequestId, leader: Option<NodeId>) {
        self.on_leader_moved(id, leader);
    }

    #[deprecated(since = "0.4.0", note = "renamed to `pending`")]
    pub fn open(&self) -> Option<String> {
        self.pending()
    }
}

impl SingleMember {
    #[deprecated(since = "0.4.0", note = "renamed to `handle`")]
    pub fn take_in(&mut self, inputs: impl IntoIterator<Item = Input>) {
        self.handle(inputs);
    }
}

impl Node {
    #[deprecated(since = "0.4.0", note = "renamed to `execute`")]
    pub fn answer(&mut self, action: Action) -> Result<Response, Refusal> {
        self.execute(action)
    }
}

impl Model {
    #[deprecated(since = "0.4.0", note = "renamed to `bootstrapped`")]
    pub fn founded() -> Self {
        Self::bootstrapped()
    }

    #[deprecated(since = "0.4.0", note = "renamed to `random_write`")]
    pub fn invent(&self, number: u64, wild: EntrySizes, random: &mut Random) -> Write {
        self.random_write(number, wild, random)
    }
}

impl crate::watch::checker::Checker {
    #[deprecated(since = "0.4.0", note = "renamed to `on_create_request`")]
    pub fn asked(&mut self, request: WatchCreateRequest, now: i64) {
        self.on_create_request(request, now);
    }

    #[deprecated(since = "0.4.0", note = "renamed to `assert_complete`")]
    pub fn has_all(&self, ledger: &Ledger) {
        self.assert_complete(ledger);
    }
}
