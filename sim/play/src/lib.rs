//! The playground: the simulator in a browser, and people who disturb it.
//!
//! ```text
//!   click --> a line of the plan --> the same run from its beginning, with that line --> news
//!             \________ the page (web/) ________/  \______________ here ______________/
//! ```
//! A run is its plan, so nothing ever has to be put into a running world, or taken back: whoever clicks gets
//! another run, which is the same up to the click. The page computes ahead of what it shows, so that it knows
//! when a message will arrive.
//!
//! Everything here is questions and answers in JSON ([`Playground::ask`]). The browser passes them through the
//! memory of the module (`border.rs`); tests ask directly.
//!
//! Not here: the page (`web/`), the program that puts it into one file (`main.rs`), the world itself
//! (`quorate-sim`).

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

/// What the page asks.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
enum Question {
    /// The lessons and the bugs that there are.
    About,
    /// Begin this plan, perhaps with a planted bug, perhaps for a lesson.
    Open { plan: String, bug: Option<String>, lesson: Option<String> },
    /// Go on up to this time, and tell what is new.
    Run { to: Micros },
    /// Judge what clients have seen so far.
    Judge,
    /// The plan of a seed, as it is run with this bug. Without a seed: one that finds the bug.
    Draw { seed: Option<u64>, bug: Option<String> },
    /// The story of a golden transcript.
    Transcript { text: String },
}

/// One page's simulator.
#[derive(Default)]
pub struct Playground(Option<Session>);

impl Playground {
    /// Answers a question. Both are JSON; an answer with `error` says what was wrong.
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

/// The planted bug of this name.
fn find(name: &str) -> Result<Bug, String> {
    if !is_planted() {
        return Err("this build has no planted bugs".to_owned());
    }
    name.parse()
}
