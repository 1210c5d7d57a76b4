//! Registers a member under its cluster's discovery token, and waits for the others.
//!
//! ```text
//!       +------------------- on a change, or after 30 s -------------------+
//!       v                                                                  |
//!   get size --> list entries --not registered--> register --> get size .. |
//!       ^             |-- registered, but others are missing --> watch ----+
//!       |             |-- all registered --> done
//!       |             +-- cluster full, duplicate name .. --> error
//!       +-- back off <-- timeout or transient error
//! ```
//! Decisions depend only on the latest read, so lost messages and restarts are harmless.
//! Registering adds an entry only if the ID has none.
//!
//! There is no overall timeout, because the other members may start much later. Only a permanent
//! error aborts discovery.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::entries::{self, DiscoveryError, Entry, RegistrationStatus};
use crate::types::Ticks;

/// The initial and maximum backoff after a failed request. The backoff doubles with each failure.
pub const PAUSES: (Ticks, Ticks) = (Ticks(50), Ticks(1600));
/// A watch is restarted after this time, because it may have died silently.
pub const WAIT: Ticks = Ticks(3000);
/// The delay between a change notification and the next read. It batches members that start
/// together, and prevents a busy loop on spurious notifications.
const DEBOUNCE: Ticks = Ticks(5);

/// A request to the registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RegistryRequest {
    /// Gets the cluster size.
    Size,
    /// Lists all entries.
    Entries,
    /// Adds this entry, unless its ID is already registered.
    Register(Entry),
    /// Waits for an entry newer than this revision.
    Changes(u64),
}

/// The result of a registry request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RegistryResponse {
    /// The size, as text, if there is one.
    Size(Option<String>),
    /// All entries, as of this revision.
    Entries(Vec<Entry>, u64),
    /// The entry was added, or already existed.
    Registered,
    /// There may be new entries.
    Changed,
    /// A transient error.
    Failed(String),
    /// A permanent error.
    Refused(String),
}

/// An input to a `Registration`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// Time passes.
    Tick(Ticks),
    /// The response to the request with this number.
    Answered(u64, RegistryResponse),
}

/// An action for the driver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Send this numbered request. It supersedes all earlier ones.
    Ask(u64, RegistryRequest),
    /// Log the number of registered members and the cluster size.
    Waiting(usize, usize),
    /// Log an error and the delay until the retry.
    Trouble(String, Ticks),
    /// Discovery succeeded with the values of all initial members. This is the last output.
    Found(Vec<String>),
    /// Discovery failed. This is the last output.
    Refused(DiscoveryError),
}

/// The state machine for registry-based discovery.
#[derive(Clone, Debug)]
pub struct Registration {
    own: Entry,
    request_timeout: Ticks,
    /// The number of the latest request.
    last_request: u64,
    size: usize,
    failures: u32,
    /// Whether the registry has accepted the entry, but not listed it yet.
    is_registered: bool,
    stage: Stage,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Stage {
    /// Waiting for this long before the next request.
    Pause(Ticks),
    /// A request is in flight, and times out after this long.
    InFlight(RegistryRequest, Ticks),
    Done,
}

impl Registration {
    /// Creates the registration of the member with this ID and value. The first tick sends the
    /// first request.
    #[must_use]
    pub fn new(id: String, value: String, request_timeout: Ticks) -> Self {
        let own = Entry { id, value, created: 0 };
        let stage = Stage::Pause(Ticks(0));
        Self {
            own,
            request_timeout,
            last_request: 0,
            size: 0,
            failures: 0,
            is_registered: false,
            stage,
        }
    }

    /// Consumes one input; appends to `out` what the driver must do, in order.
    pub fn step(&mut self, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Tick(ticks) => self.tick(ticks, out),
            Input::Answered(number, response) => {
                let stage = core::mem::replace(&mut self.stage, Stage::Done);
                match stage {
                    Stage::InFlight(request, _) if number == self.last_request => {
                        self.on_response(&request, response, out);
                    }
                    // Ignore the response to a superseded request.
                    stage => self.stage = stage,
                }
            }
        }
    }

    fn tick(&mut self, ticks: Ticks, out: &mut Vec<Output>) {
        let (Stage::Pause(left) | Stage::InFlight(_, left)) = &mut self.stage else { return };
        left.0 = left.0.saturating_sub(ticks.0);
        if left.0 > 0 {
            return;
        }
        match &self.stage {
            Stage::InFlight(
                RegistryRequest::Size | RegistryRequest::Entries | RegistryRequest::Register(_),
                _,
            ) => {
                let reason =
                    format!("no response within {} s", self.request_timeout.0.div_ceil(100));
                self.back_off(reason, out);
            }
            Stage::Pause(_) | Stage::InFlight(RegistryRequest::Changes(_), _) => {
                self.send(RegistryRequest::Size, out);
            }
            Stage::Done => {}
        }
    }

    fn on_response(
        &mut self,
        request: &RegistryRequest,
        response: RegistryResponse,
        out: &mut Vec<Output>,
    ) {
        match (request, response) {
            (_, RegistryResponse::Refused(reason)) => {
                self.finish(Err(DiscoveryError::Refused(reason)), out);
            }
            (_, RegistryResponse::Failed(reason)) => self.back_off(reason, out),
            (RegistryRequest::Size, RegistryResponse::Size(text)) => {
                match entries::parse_size(text.as_deref()) {
                    Ok(size) => {
                        self.size = size;
                        self.send(RegistryRequest::Entries, out);
                    }
                    Err(error) => self.finish(Err(error), out),
                }
            }
            (RegistryRequest::Entries, RegistryResponse::Entries(entries, revision)) => {
                match entries::registration_status(entries, &self.own, self.size) {
                    Ok(status) => self.on_status(status, revision, out),
                    Err(error) => self.finish(Err(error), out),
                }
            }
            (RegistryRequest::Register(_), RegistryResponse::Registered) => {
                self.is_registered = true;
                self.send(RegistryRequest::Size, out);
            }
            (RegistryRequest::Changes(_), RegistryResponse::Changed) => {
                self.stage = Stage::Pause(DEBOUNCE);
            }
            (request, response) => panic!("{response:?} is no answer to {request:?}"),
        }
    }

    fn on_status(&mut self, status: RegistrationStatus, revision: u64, out: &mut Vec<Output>) {
        match status {
            // The entry was removed immediately, or a lagging server responded.
            RegistrationStatus::Missing if core::mem::take(&mut self.is_registered) => {
                self.back_off(
                    "the service accepted this member's registration, but does not list it"
                        .to_string(),
                    out,
                );
            }
            RegistrationStatus::Missing => {
                self.send(RegistryRequest::Register(self.own.clone()), out);
            }
            RegistrationStatus::Waiting(registered) => {
                (self.failures, self.is_registered) = (0, false);
                out.push(Output::Waiting(registered, self.size));
                self.send(RegistryRequest::Changes(revision), out);
            }
            RegistrationStatus::Complete(members) => {
                assert_eq!(members.len(), self.size, "the initial members fill the cluster");
                self.finish(Ok(members), out);
            }
        }
    }

    fn send(&mut self, request: RegistryRequest, out: &mut Vec<Output>) {
        let timeout = match request {
            RegistryRequest::Changes(_) => WAIT,
            RegistryRequest::Size | RegistryRequest::Entries | RegistryRequest::Register(_) => {
                self.request_timeout
            }
        };
        self.last_request += 1;
        self.stage = Stage::InFlight(request.clone(), timeout);
        out.push(Output::Ask(self.last_request, request));
    }

    fn back_off(&mut self, reason: String, out: &mut Vec<Output>) {
        let pause = Ticks((PAUSES.0.0 << self.failures.min(16)).min(PAUSES.1.0));
        self.failures += 1;
        self.stage = Stage::Pause(pause);
        out.push(Output::Trouble(reason, pause));
    }

    fn finish(&mut self, result: Result<Vec<String>, DiscoveryError>, out: &mut Vec<Output>) {
        self.stage = Stage::Done;
        out.push(result.map_or_else(Output::Refused, Output::Found));
    }
}
