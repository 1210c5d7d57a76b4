//! Reads and edits plans, so that the page runs only what the simulator accepts.

use quorate_sim::base::bug::Bug;
use quorate_sim::base::time::{Micros, SECOND};
use quorate_sim::plan::text::Parsed;
use quorate_sim::plan::{FaultKind, Plan, Trigger};
use quorate_sim::run::Engine;

use crate::session::replay;

/// The simulator's limit for a file.
const MAX_BYTES: usize = 8 << 20;
/// As in `web/plan.js`: the first number of a click, and the duration of a fault that no click ends.
const FIRST_CLICK: u32 = 1001;
const OPEN_END: Micros = 3600 * SECOND;
/// The duration of a run that the user has not healed.
const UNHEALED: Micros = 600 * SECOND;

/// Reads a user's text.
pub(crate) fn read(text: &str, is_link: bool) -> Result<Parsed, String> {
    if text.len() > MAX_BYTES {
        return Err(format!("the plan exceeds the limit of {} MiB", MAX_BYTES >> 20));
    }
    let parsed = if is_link { Parsed::from_link(text) } else { Parsed::new(text) };
    let parsed = parsed.map_err(|error| error.to_string())?;
    if parsed.plan.engine() != Engine::Raw {
        return Err("the playground has only the raw engine; remove the `engine` line".to_owned());
    }
    Ok(parsed)
}

/// Reads a text to which lessons and clicks have appended lines. These may override a setting, such
/// as the duration.
pub(crate) fn compose(text: &str) -> Result<Plan, String> {
    let mut plan = Parsed::lenient(text).map_err(|error| error.to_string())?.plan;
    plan.remove_unreached();
    Ok(read(&plan.to_string(), false)?.plan)
}

/// Discards the faults and operations that a plan begins after `now`. A fault with a trigger stays.
pub(crate) fn truncate(plan: &mut Plan, bug: Option<Bug>, now: Micros) {
    let unsent = replay(plan, bug, now).world().unsent_ops();
    let mut numbers = plan.faults.iter().map(|it| it.id).chain(plan.ops.iter().map(|it| it.number));
    let has_clicks = numbers.any(|number| number >= FIRST_CLICK);
    plan.ops.retain(|op| !unsent.contains(&op.number));
    plan.faults.retain(|fault| !matches!(fault.when, Trigger::At(start) if start > now));
    if !has_clicks {
        return;
    }
    // In a plan that the page has saved, the end of a fault and the end of all were clicks too.
    plan.settings.duration = plan.settings.duration.max(UNHEALED);
    for fault in &mut plan.faults {
        let ends_by_itself = matches!(fault.what, FaultKind::Wipe(_) | FaultKind::Members(..));
        let is_active = matches!(fault.when, Trigger::At(start) if start + fault.lasts > now);
        if is_active && !ends_by_itself {
            fault.lasts = OPEN_END;
        }
    }
}
