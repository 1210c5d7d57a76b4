//! `check datascale`: measures a server's memory usage for a given number of keys.

use std::io::Write;
use std::time::Duration;

use quorate_client::failure::{Exit, Failure};

use super::load::Load;
use super::{Check, Flags, error_lines, memory};
use crate::ctl::print::Printer;
use crate::ctl::settings::Settings;
use crate::progress;

/// The number of keys and clients for each workload.
const SIZES: [(u64, usize); 4] =
    [(10_000, 50), (100_000, 200), (1_000_000, 500), (3_000_000, 1000)];

/// The size of a key, excluding its prefix.
const KEY_BYTES: usize = 512;
const VALUE_BYTES: usize = 512;

/// Enough for the largest load at 1000 puts per second.
const MAX_DURATION: Duration = Duration::from_secs(3000);

/// `check datascale`
pub(crate) async fn check(
    flags: &Flags,
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let (total, clients) = SIZES[crate::ctl::check::load_index(flags)?];
    let check = Check::new(flags, settings, "").await?;
    let before = measure(settings, "before", printer).await?;
    printer.line(&format!(
        "Start data scale check for work load [{total} key-value pairs, {} bytes per key-value, \
         {clients} concurrent clients].",
        KEY_BYTES + VALUE_BYTES
    ))?;
    let load = Load {
        prefix: flags.prefix.clone(),
        key_size: KEY_BYTES,
        value_size: VALUE_BYTES,
        clients,
        total,
        interval: Duration::ZERO,
        duration: MAX_DURATION,
        stops_on_error: true,
    };
    let bar = progress::bar(total, "{bar:40} {pos}/{len} {per_sec} {eta}");
    let outcome = load.run(&check.client, |done| bar.set_position(done)).await;
    bar.finish_and_clear();
    let after = measure(settings, "after", printer).await;
    check.clean_up(printer).await?;
    let (tally, after) = (outcome?.tally, after?);
    let errors = error_lines(&tally);
    for line in &errors {
        printer.line(line)?;
    }
    if !errors.is_empty() {
        return Err(Failure::silent(Exit::Error));
    }
    let done = tally.latencies.len();
    if done < total {
        let text = format!("the check stopped early, after {done} of {total} keys");
        return Err(Failure::new(Exit::Partial, text));
    }
    let used = (after - before) / f64::from(1 << 20);
    printer.line(&format!("PASS: Approximate system memory used : {used:.2} MB."))
}

/// Reads the first endpoint's resident memory. `when` is "before" or "after", for the error
/// message.
async fn measure(
    settings: &Settings,
    when: &str,
    printer: &mut Printer<impl Write>,
) -> Result<f64, Failure> {
    match memory::resident_bytes(&settings.endpoints[0], settings).await {
        Ok(bytes) => Ok(bytes),
        Err(error) => {
            printer.line(&error)?;
            printer.line(&format!(
                "FAIL: Could not read {} {when} the put operations.",
                memory::METRIC
            ))?;
            Err(Failure::silent(Exit::Error))
        }
    }
}
