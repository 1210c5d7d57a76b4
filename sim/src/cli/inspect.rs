//! `quorate-sim run --at`: prints each member's state after an event.

use quorate_sim::base::watchdog::{self, Limits};
use quorate_sim::report::recorder::Recorder;
use quorate_sim::report::replay::Replay;
use quorate_sim::run::{Inspection, inspect};
use quorate_timeline::Event;

use crate::{CliError, CliResult, show};

/// The number of events that are printed before the step.
const EARLIER_EVENTS: u64 = 10;
/// The number of causes that are printed.
const MAX_CAUSES: usize = 12;

pub(crate) fn show_state(replay: &Replay, number: u64) -> CliResult {
    let (plan, planted) = (replay.plan_with_engine(), replay.planted);
    let _guard = watchdog::watch(Limits::REPLAY, move |violation| {
        format!("before the step of event {number} has ended: {violation}\n{}", violation.backtrace)
    });
    // Only a complete step tells which events it has, so a debugger needs a second run.
    let recorder = Recorder::default();
    let Inspection { step, events, .. } =
        inspect(plan.clone(), planted, recorder.reader(), number, None);
    let all = recorder.take().events;
    let find = |number: u64| all.get(usize::try_from(number - 1).ok()?);
    let Some(event) = find(number) else {
        let (count, command) = (all.len(), replay.command());
        return Err(CliError(format!(
            "there is no event {number}: `{command}` has {count} events"
        )));
    };

    let shown = events.start().saturating_sub(EARLIER_EVENTS)..=number.max(*events.end());
    let print = move |event: Event| {
        if shown.contains(&event.number) {
            say!("{}{event}", if event.number == number { ">" } else { " " });
        }
    };
    let Inspection { members, .. } = inspect(plan, planted, Box::new(print), number, Some(step));
    let causes = std::iter::successors(event.cause.and_then(find), |it| find(it.cause?));
    let causes = Vec::from_iter(causes.take(MAX_CAUSES));
    if !causes.is_empty() {
        say!("\nCauses of event {number}, the nearest first:");
        causes.iter().for_each(|cause| say!(" {cause}"));
    }
    say!(
        "\nState after the step that ends with event {}, on the {} engine:\n",
        events.end(),
        replay.engine
    );
    show(&members);
    Ok(true)
}
