//! Carries the questions of a registration to its registry, and the answers back.
//!
//! One question is under way at a time: the next one replaces it, and then nobody waits for its answer.
//!
//! Not here: what is asked, and when it is asked again (core's `discovery/registry.rs`).

use std::pin::Pin;

use quorate_client::v2_discovery::Service;
use quorate_common::clock::TICK;
use quorate_core::discovery::{Answer, Input, Output, Question, Refusal, Registration};
use quorate_core::types::Ticks;
use tokio::time::sleep;

use super::registry;
use crate::diagnostics::waiting::Waiting;

/// So often a registration looks at the time.
const STEP: Ticks = Ticks(10);

/// The question that is under way, by its number.
type Pending<'a> = Option<(u64, Pin<Box<dyn Future<Output = Answer> + Send + 'a>>)>;

/// A registry, whichever way it is asked.
pub enum Registrar<'a> {
    /// The key space of another cluster, and the token there.
    Cluster(registry::Asked, &'a str),
    /// A URL of the v2 API.
    Service(&'a Service),
}

impl Registrar<'_> {
    async fn ask(&self, question: Question) -> Answer {
        match self {
            Self::Cluster(registry, token) => registry.ask(token, question).await,
            Self::Service(service) => service.ask(question).await,
        }
    }

    /// What it adds to the reason why a question came to nothing.
    fn trouble(&self) -> Option<String> {
        match self {
            Self::Cluster(registry, _) => registry.trouble(),
            Self::Service(_) => None,
        }
    }
}

/// Asks until the registration is over. Returns what the founding members have registered.
pub async fn drive(
    mut machine: Registration,
    registrar: &Registrar<'_>,
    waiting: &Waiting,
) -> Result<Vec<String>, Refusal> {
    let mut pending = None;
    let mut input = Input::Tick(Ticks(0));
    loop {
        let mut outputs = Vec::new();
        machine.step(input, &mut outputs);
        for output in outputs {
            match output {
                Output::Ask(number, question) => {
                    pending = Some((number, Box::pin(registrar.ask(question)) as Pin<Box<_>>));
                }
                Output::Waiting(there, size) => {
                    let text = format!("{there} of {size} initial members have registered");
                    if waiting.note(&text) {
                        tracing::info!("{text}");
                    }
                }
                Output::Trouble(why, pause) => {
                    pending = None;
                    tell(&why, pause, registrar, waiting);
                }
                Output::Found(values) => return Ok(values),
                Output::Refused(refusal) => return Err(refusal),
            }
        }
        input = next(&mut pending).await;
    }
}

/// The answer that is waited for, or that time has passed.
async fn next(pending: &mut Pending<'_>) -> Input {
    let passed = sleep(TICK * u32::try_from(STEP.0).unwrap_or(u32::MAX));
    let Some((number, answer)) = pending else {
        passed.await;
        return Input::Tick(STEP);
    };
    let number = *number;
    tokio::select! {
        answer = answer => {
            *pending = None;
            Input::Answered(number, answer)
        }
        () = passed => Input::Tick(STEP),
    }
}

fn tell(why: &str, pause: Ticks, registrar: &Registrar<'_>, waiting: &Waiting) {
    let more = registrar.trouble().map_or(String::new(), |more| format!(" ({more})"));
    if waiting.note(&format!("{why}{more}")) {
        let pause = TICK * u32::try_from(pause.0).unwrap_or(u32::MAX);
        tracing::warn!("discovery request failed: {why}{more}; retrying in {pause:?}");
    }
}
