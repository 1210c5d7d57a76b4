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

use super::entries::{self, Entry, Refusal, Standing};
use crate::types::Ticks;

/// The initial and maximum backoff after a failed request. The backoff doubles with each failure.
pub const PAUSES: (Ticks, Ticks) = (Ticks(50), Ticks(1600));
/// A watch is restarted after this time, because it may have died silently.
pub const WAIT: Ticks = Ticks(3000);
/// The delay between a change notification and the next read. It batches members that start
/// together, and prevents a busy loop on spurious notifications.
const GATHERING: Ticks = Ticks(5);

/// A request to the registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Question {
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
pub enum Answer {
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
    Answered(u64, Answer),
}

/// An action for the driver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Send this numbered request. It supersedes all earlier ones.
    Ask(u64, Question),
    /// Log the number of registered members and the cluster size.
    Waiting(usize, usize),
    /// Log an error and the delay until the retry.
    Trouble(String, Ticks),
    /// Discovery succeeded with the values of all initial members. This is the last output.
    Found(Vec<String>),
    /// Discovery failed. This is the last output.
    Refused(Refusal),
}

/// The state machine for registry-based discovery.
#[derive(Clone, Debug)]
pub struct Registration {
    own: Entry,
    patience: Ticks,
    /// The number of the latest request.
    asked: u64,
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
    Asked(Question, Ticks),
    Over,
}

impl Registration {
    /// Creates the registration of the member with this ID and value. The first tick sends the
    /// first request.
    #[must_use]
    pub fn new(id: String, value: String, patience: Ticks) -> Self {
        let own = Entry { id, value, created: 0 };
        let stage = Stage::Pause(Ticks(0));
        Self { own, patience, asked: 0, size: 0, failures: 0, is_registered: false, stage }
    }

    /// Consumes one input; appends to `out` what the driver must do, in order.
    pub fn step(&mut self, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Tick(ticks) => self.tick(ticks, out),
            Input::Answered(number, answer) => {
                let stage = core::mem::replace(&mut self.stage, Stage::Over);
                match stage {
                    Stage::Asked(question, _) if number == self.asked => {
                        self.answered(&question, answer, out);
                    }
                    // Ignore the response to a superseded request.
                    stage => self.stage = stage,
                }
            }
        }
    }

    fn tick(&mut self, ticks: Ticks, out: &mut Vec<Output>) {
        let (Stage::Pause(left) | Stage::Asked(_, left)) = &mut self.stage else { return };
        left.0 = left.0.saturating_sub(ticks.0);
        if left.0 > 0 {
            return;
        }
        match &self.stage {
            Stage::Asked(Question::Size | Question::Entries | Question::Register(_), _) => {
                let late = format!("no response within {} s", self.patience.0.div_ceil(100));
                self.pause(late, out);
            }
            Stage::Pause(_) | Stage::Asked(Question::Changes(_), _) => {
                self.ask(Question::Size, out);
            }
            Stage::Over => {}
        }
    }

    fn answered(&mut self, question: &Question, answer: Answer, out: &mut Vec<Output>) {
        match (question, answer) {
            (_, Answer::Refused(why)) => self.end(Err(Refusal::Refused(why)), out),
            (_, Answer::Failed(why)) => self.pause(why, out),
            (Question::Size, Answer::Size(text)) => match entries::size(text.as_deref()) {
                Ok(size) => {
                    self.size = size;
                    self.ask(Question::Entries, out);
                }
                Err(refusal) => self.end(Err(refusal), out),
            },
            (Question::Entries, Answer::Entries(entries, revision)) => {
                match entries::standing(entries, &self.own, self.size) {
                    Ok(standing) => self.stands(standing, revision, out),
                    Err(refusal) => self.end(Err(refusal), out),
                }
            }
            (Question::Register(_), Answer::Registered) => {
                self.is_registered = true;
                self.ask(Question::Size, out);
            }
            (Question::Changes(_), Answer::Changed) => self.stage = Stage::Pause(GATHERING),
            (question, answer) => panic!("{answer:?} is no answer to {question:?}"),
        }
    }

    fn stands(&mut self, standing: Standing, revision: u64, out: &mut Vec<Output>) {
        match standing {
            // The entry was removed immediately, or a lagging server responded.
            Standing::Missing if core::mem::take(&mut self.is_registered) => {
                self.pause(
                    "the service accepted this member's registration, but does not list it"
                        .to_string(),
                    out,
                );
            }
            Standing::Missing => self.ask(Question::Register(self.own.clone()), out),
            Standing::Waiting(there) => {
                (self.failures, self.is_registered) = (0, false);
                out.push(Output::Waiting(there, self.size));
                self.ask(Question::Changes(revision), out);
            }
            Standing::Complete(founders) => {
                assert_eq!(founders.len(), self.size, "the initial members fill the cluster");
                self.end(Ok(founders), out);
            }
        }
    }

    fn ask(&mut self, question: Question, out: &mut Vec<Output>) {
        let patience = match question {
            Question::Changes(_) => WAIT,
            Question::Size | Question::Entries | Question::Register(_) => self.patience,
        };
        self.asked += 1;
        self.stage = Stage::Asked(question.clone(), patience);
        out.push(Output::Ask(self.asked, question));
    }

    fn pause(&mut self, why: String, out: &mut Vec<Output>) {
        let pause = Ticks((PAUSES.0.0 << self.failures.min(16)).min(PAUSES.1.0));
        self.failures += 1;
        self.stage = Stage::Pause(pause);
        out.push(Output::Trouble(why, pause));
    }

    fn end(&mut self, result: Result<Vec<String>, Refusal>, out: &mut Vec<Output>) {
        self.stage = Stage::Over;
        out.push(result.map_or_else(Output::Refused, Output::Found));
    }
}
