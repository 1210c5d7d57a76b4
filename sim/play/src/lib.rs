//! The playground: runs the simulator in a browser, where the user injects faults.
//!
//! ```text
//!   click --> new line in the plan --> rerun from the start --> new events
//! ```
//! A plan determines its run, so the new run is identical up to the click, and no running world is
//! ever modified or rolled back. The page (`web/`) simulates ahead of what it displays, so that it
//! knows when each message will arrive.
//!
//! The API consists of JSON requests and responses ([`Playground::call`]). The browser passes them
//! through WebAssembly memory (`wasm.rs`); tests call it directly.
#![cfg(feature = "simulator")]

mod golden;
mod lessons;
mod milestones;
mod plans;
mod session;
mod wasm;

use quorate_sim::base::bug::Bug;
use quorate_sim::base::time::Micros;
use quorate_sim::base::violation::Invariant;
use quorate_sim::plan::generator::Generated;
use quorate_sim::plan::text::Parsed;
use quorate_sim::search::bugs::has_planted_bugs;
use serde::Deserialize;
use serde_json::{Value, json};

use session::Session;

/// A request from the page.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
enum PageRequest {
    /// Lists the lessons and planted bugs.
    About,
    /// Validates a user's text, and returns its plan in the current format.
    Read {
        text: String,
        #[serde(default)]
        link: bool,
    },
    /// Returns a plan without its actions after a time.
    Truncate { plan: String, bug: Option<String>, at: Micros },
    /// Starts a plan, optionally with a planted bug or for a lesson. While that is `flawed`, its goal
    /// is the damage.
    Open {
        plan: String,
        bug: Option<String>,
        lesson: Option<String>,
        #[serde(default)]
        flawed: bool,
    },
    /// Runs until this time, and returns the new events.
    Run { to: Micros },
    /// Checks the client history so far.
    Check,
    /// Generates the plan for a seed and bug. The default seed is one that detects the bug.
    /// JavaScript's numbers are too small for a seed.
    Draw { seed: Option<String>, bug: Option<String> },
    /// Converts a golden transcript for display.
    Transcript { text: String },
}

/// The simulator behind one page.
#[derive(Default)]
pub struct Playground(Option<Session>);

impl Playground {
    /// Handles a JSON request and returns a JSON response, which has an `error` field on failure.
    pub fn call(&mut self, request: &str) -> String {
        let request = serde_json::from_str(request).map_err(|error| error.to_string());
        let response = request.and_then(|request| self.dispatch(request));
        response.unwrap_or_else(|error| json!({ "error": error })).to_string()
    }

    fn dispatch(&mut self, request: PageRequest) -> Result<Value, String> {
        let not_open = || "no plan is open".to_owned();
        match request {
            PageRequest::About => {
                let bugs = Bug::all().filter(|_| has_planted_bugs());
                let about = |bug: Bug| match bug.origin() {
                    "" => bug.about().to_owned(),
                    origin => format!("{} Origin: {origin}.", bug.about()),
                };
                let bugs: Vec<_> = bugs.map(|bug| (bug.name(), about(bug), bug.file())).collect();
                Ok(json!({
                    "cluster": lessons::CLUSTER,
                    "freePlay": lessons::FREE_PLAY,
                    "lessons": lessons::LESSONS,
                    "bugs": bugs,
                    "invariants": Vec::from_iter(Invariant::ALL.iter().map(|it| it.name())),
                }))
            }
            PageRequest::Read { text, link } => {
                let Parsed { plan, warnings, .. } = plans::read(&text, link)?;
                Ok(json!({ "plan": plan.to_string(), "warnings": warnings }))
            }
            PageRequest::Truncate { plan, bug, at } => {
                let mut plan = plans::compose(&plan)?;
                plans::truncate(&mut plan, bug.as_deref().map(find_bug).transpose()?, at);
                Ok(json!({ "plan": plan.to_string() }))
            }
            PageRequest::Open { plan, bug, lesson, flawed } => {
                let plan = plans::compose(&plan)?;
                let bug = bug.as_deref().map(find_bug).transpose()?;
                let lesson = lesson.map(|name| lessons::find(&name)).transpose()?;
                let settings = &plan.settings;
                let response = json!({
                    "members": settings.machines(),
                    "founders": settings.members,
                    "clients": settings.clients,
                    "streams": settings.has_peer_streams(),
                    "duration": settings.duration,
                    "saved": plan.to_string(),
                });
                self.0 = Some(Session::new(plan, bug, lesson.map(|it| it.task(flawed))));
                Ok(response)
            }
            PageRequest::Run { to } => Ok(self.0.as_mut().ok_or_else(not_open)?.run(to)),
            PageRequest::Check => Ok(self.0.as_ref().ok_or_else(not_open)?.check_history()),
            PageRequest::Draw { seed, bug } => {
                let bug = bug.as_deref().map(find_bug).transpose()?;
                let invalid = |_| format!("a seed is a number from 0 to {}", u64::MAX);
                let seed = seed.map(|text| text.trim().parse().map_err(invalid)).transpose()?;
                let recorded = || bug?.seed();
                let seed =
                    seed.or_else(recorded).ok_or("no failing seed is recorded for this bug")?;
                Ok(json!({ "plan": Generated::new(seed, bug).plan.to_string() }))
            }
            PageRequest::Transcript { text } => Ok(golden::story(&text)),
        }
    }
}

fn find_bug(name: &str) -> Result<Bug, String> {
    if !has_planted_bugs() {
        return Err("this build has no planted bugs".to_owned());
    }
    name.parse()
}
