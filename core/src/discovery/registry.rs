//! A member registers under its cluster's token, and waits for the others.
//!
//! ```text
//!            +--------------------- something has changed, or 30 s are over --------------+
//!            v                                                                            |
//!   ask: how many? --> ask: who? --not there--> register --> ask: how many? ..            |
//!            ^             |------- there, but others are missing --> ask: tell changes --+
//!            |             |------- all there --> found
//!            |             +------- full, a name twice .. --> refused
//!            +-- pause <-- no answer, or none that helps
//! ```
//! It decides by what it has just read, and by nothing it remembers. So it does not matter which
//! question or answer was lost, nor whether the process has started anew in between. A registration
//! adds an entry only if there is none under this id.
//!
//! It never gives up by itself: the others may start tomorrow. Only an answer that time will not
//! change ends it.
//!
//! Not here: what the entries mean (`entries.rs`); the questions' way to a registry.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::entries::{self, Entry, Refusal, Standing};
use crate::types::Ticks;

/// The first pause after a question that came to nothing, and the longest one: each is twice as long
/// as the one before.
pub const PAUSES: (Ticks, Ticks) = (Ticks(50), Ticks(1600));
/// A wait for others is renewed after this: it may be dead, and nobody would notice.
pub const WAIT: Ticks = Ticks(3000);
/// Before a change is looked at. Members are often started together, and a registry that tells changes
/// where there are none is not asked without end.
const GATHERING: Ticks = Ticks(5);

/// What a registry is asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Question {
    /// How many members the cluster will have.
    Size,
    /// All entries.
    Entries,
    /// Add this one, unless there is one with its id.
    Register(Entry),
    /// Answer when an entry has come that is newer than this revision.
    Changes(u64),
}

/// What came of a question.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// The size, as text, if there is one.
    Size(Option<String>),
    /// All entries, as of this revision.
    Entries(Vec<Entry>, u64),
    /// There is an entry with that id.
    Registered,
    /// There are new entries, or it cannot be told whether there are.
    Changed,
    /// It did not work, and may work later.
    Failed(String),
    /// It will not work.
    Refused(String),
}

/// Everything that can happen to a registration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// Time passes.
    Tick(Ticks),
    /// The question of this number was answered.
    Answered(u64, Answer),
}

/// Everything that a registration can ask for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Ask this. Questions before it are of no interest any more.
    Ask(u64, Question),
    /// For the log: so many members are there, and so many there will be.
    Waiting(usize, usize),
    /// For the log: why it asks again after this time.
    Trouble(String, Ticks),
    /// The values of all founding members. Nothing follows.
    Found(Vec<String>),
    /// It ends without them. Nothing follows.
    Refused(Refusal),
}

/// A member that looks for the others.
#[derive(Clone, Debug)]
pub struct Registration {
    own: Entry,
    /// How long an answer may take.
    patience: Ticks,
    /// The number of the last question.
    asked: u64,
    size: usize,
    failures: u32,
    /// Whether the registry has taken the entry, but not shown it yet.
    is_registered: bool,
    stage: Stage,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Stage {
    /// It asks again after this.
    Pause(Ticks),
    /// The answer may take so long.
    Asked(Question, Ticks),
    Over,
}

impl Registration {
    /// For the member with this id and value. It asks with its first tick.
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
                    // It comes too late: something else was asked since.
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
            // It was removed at once, or another server has answered, which is behind.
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
                assert_eq!(founders.len(), self.size, "F1: the oldest entries found the cluster");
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
