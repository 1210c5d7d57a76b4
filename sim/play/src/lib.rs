//! The playground: runs the simulator in a browser, where the user injects faults.
//!
//! ```text
//!   click --> new line in the plan --> rerun from the start --> new events
//! ```
//! A plan determines its run, so the new run is identical up to the click, and no running world is
//! ever modified or rolled back. The page (`web/`) simulates ahead of what it displays, so that it
//! knows when each message will arrive.
//!
//! The API consists of JSON requests and responses ([`Playground::ask`]). The browser passes them
//! through WebAssembly memory (`border.rs`); tests call it directly.

mod border;
mod golden;
mod lessons;
mod past;
mod session;

use quorate_sim::base::bug::Bug;
use quorate_sim::base::time::Micros;
use quorate_sim::plan::generator::Generator;
use quorate_sim::plan::text::{Format, Parsed};
use quorate_sim::search::bugs::is_planted;
use serde::Deserialize;
use serde_json::{Value, json};

pub use lessons::{CLUSTER, LESSONS, Lesson};
use session::Session;

/// A request from the page.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
enum Question {
    /// Lists the lessons and planted bugs.
    About,
    /// Starts a plan, optionally with a planted bug or for a lesson.
    Open { plan: String, bug: Option<String>, lesson: Option<String> },
    /// Runs until this time, and returns the new events.
    Run { to: Micros },
    /// Checks the client history so far.
    Judge,
    /// Generates the plan for a seed and bug. The default seed is one that detects the bug.
    Draw { seed: Option<u64>, bug: Option<String> },
    /// Converts a golden transcript for display.
    Transcript { text: String },
}

/// The simulator behind one page.
#[derive(Default)]
pub struct Playground(Option<Session>);

impl Playground {
    /// Handles a JSON request and returns a JSON response, which has an `error` field on failure.
    pub fn ask(&mut self, question: &str) -> String {
        let question = serde_json::from_str(question).map_err(|why| why.to_string());
        let answer = question.and_then(|question| self.answer(question));
        answer.unwrap_or_else(|why| json!({ "error": why })).to_string()
    }

    fn answer(&mut self, question: Question) -> Result<Value, String> {
        let nothing = || "no plan is open".to_owned();
        match question {
            Question::About => {
                let bugs = Bug::all().filter(|_| is_planted());
                let bugs: Vec<_> = bugs.map(|bug| (bug.name(), bug.about())).collect();
                Ok(json!({ "cluster": CLUSTER, "lessons": LESSONS, "bugs": bugs }))
            }
            Question::Open { plan, bug, lesson } => {
                // Clicks append lines, which may override settings.
                let plan = Parsed::lenient(&plan).map_err(|why| why.to_string())?.plan;
                let lesson = lesson.map(|name| lessons::find(&name)).transpose()?;
                let (members, clients) = (plan.settings.machines(), plan.settings.clients);
                let founders = plan.settings.members;
                self.0 = Some(Session::new(plan, bug.as_deref().map(find).transpose()?, lesson));
                Ok(json!({ "members": members, "founders": founders, "clients": clients }))
            }
            Question::Run { to } => Ok(self.0.as_mut().ok_or_else(nothing)?.run(to)),
            Question::Judge => Ok(self.0.as_ref().ok_or_else(nothing)?.judge()),
            Question::Draw { seed, bug } => {
                let bug = bug.as_deref().map(find).transpose()?;
                let recorded = || bug?.seed();
                let seed =
                    seed.or_else(recorded).ok_or("no failing seed is recorded for this bug")?;
                let plan = Generator::Current.plan(seed, bug).text(Format::V2);
                Ok(json!({ "seed": seed, "plan": plan }))
            }
            Question::Transcript { text } => Ok(golden::story(&text)),
        }
    }
}

fn find(name: &str) -> Result<Bug, String> {
    if !is_planted() {
        return Err("this build has no planted bugs".to_owned());
    }
    name.parse()
}
