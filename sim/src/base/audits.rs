//! Turns on the core's costly checks of its invariants.

use std::env;

/// `QUORATE_SIM_AUDITS=0` leaves them off, to measure the core as a server runs it.
pub(crate) fn enable() {
    if env::var_os("QUORATE_SIM_AUDITS").is_none_or(|value| value != "0") {
        quorate_core::audit::enable();
    }
}
