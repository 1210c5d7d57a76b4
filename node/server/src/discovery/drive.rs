//! Drives the core's `Registration` state machine against a discovery service.
//!
//! At most one request is in flight. A new request cancels the previous one.

use std::pin::Pin;

use quorate_client::v2_discovery::Service;
use quorate_common::clock::TICK;
use quorate_core::discovery::{Answer, Input, Output, Question, Refusal, Registration};
use quorate_core::types::Ticks;
use tokio::time::sleep;

use super::registry;
use crate::diagnostics::waiting::Waiting;

/// The interval between ticks of the state machine.
const STEP: Ticks = Ticks(10);

/// The request in flight, with its number.
type Pending<'a> = Option<(u64, Pin<Box<dyn Future<Output = Answer> + Send + 'a>>)>;

/// A v3 or v2 discovery service.
pub enum Registrar<'a> {
    /// A v3 service, and the discovery token.
    Cluster(registry::Asked, &'a str),
    Service(&'a Service),
}

impl Registrar<'_> {
    async fn ask(&self, question: Question) -> Answer {
        match self {
            Self::Cluster(registry, token) => registry.ask(token, question).await,
            Self::Service(service) => service.ask(question).await,
        }
    }

    /// Returns the TLS error that may explain a failed request.
    fn trouble(&self) -> Option<String> {
        match self {
            Self::Cluster(registry, _) => registry.trouble(),
            Self::Service(_) => None,
        }
    }
}

/// Runs the registration to completion, and returns the values that the initial members registered.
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

/// Waits for the pending response or the next tick.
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
