//! `check perf`: runs puts at a fixed rate for a minute, and checks throughput and latency.

use std::io::Write;
use std::time::Duration;

use quorate_client::failure::{Exit, Failure};

use super::load::Load;
use super::{Check, Flags, error_lines};
use crate::bench::load::Outcome;
use crate::ctl::print::Printer;
use crate::ctl::settings::Settings;
use crate::progress;

/// The puts per second and number of clients for each workload.
const RATES: [(u32, usize); 4] = [(150, 50), (1000, 200), (8000, 500), (15_000, 1000)];

/// How long the load lasts.
const DURATION: Duration = Duration::from_secs(60);

/// The thresholds for passing.
const MIN_THROUGHPUT_RATIO: f64 = 0.9;
const MAX_LATENCY_SECONDS: f64 = 0.5;
const MAX_STDDEV_SECONDS: f64 = 0.1;

/// `check perf`
pub(crate) async fn check(
    flags: &Flags,
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let (rate, clients) = RATES[crate::ctl::check::load_index(flags)?];
    let check = Check::new(flags, settings, "'").await?;
    let load = Load {
        prefix: flags.prefix.clone(),
        key_size: 256,
        value_size: 1024,
        clients,
        total: u64::from(rate) * DURATION.as_secs(),
        interval: Duration::from_secs(1) / rate,
        duration: DURATION,
        stops_on_error: false,
    };
    let bar = progress::bar(DURATION.as_secs(), "{bar:40} {pos}/{len} s");
    let outcome = load.run(&check.client, |_| bar.set_position(bar.elapsed().as_secs())).await;
    bar.finish_and_clear();
    let cleanup = check.clean_up(printer).await;
    let (lines, passed) = verdict(&outcome?, rate);
    for line in lines {
        printer.line(&line)?;
    }
    match cleanup {
        Ok(()) if !passed => Err(Failure::silent(Exit::Error)),
        Err(failure) if !passed => Err(Failure { exit: Exit::Error, ..failure }),
        cleanup => cleanup,
    }
}

/// Returns the report lines, and whether the cluster passed.
fn verdict(Outcome { tally, elapsed }: &Outcome, rate: u32) -> (Vec<String>, bool) {
    let mut lines = error_lines(tally);
    let throughput = tally.latencies.len() as f64 / elapsed.as_secs_f64();
    let rounded = throughput as u64 + 1;
    let slowest = tally.latencies.max() as f64 / 1e6;
    let deviation = tally.latencies.stdev() / 1e6;
    let is_fast = throughput / f64::from(rate) > MIN_THROUGHPUT_RATIO;
    let passed = lines.is_empty()
        && is_fast
        && slowest <= MAX_LATENCY_SECONDS
        && deviation <= MAX_STDDEV_SECONDS;
    lines.push(if is_fast {
        format!("PASS: Throughput is {rounded} writes/s")
    } else {
        format!("FAIL: Throughput too low: {rounded} writes/s")
    });
    lines.push(if slowest <= MAX_LATENCY_SECONDS {
        format!("PASS: Slowest request took {slowest:.6}s")
    } else {
        format!("Slowest request took too long: {slowest:.6}s")
    });
    lines.push(if deviation <= MAX_STDDEV_SECONDS {
        format!("PASS: Stddev is {deviation:.6}s")
    } else {
        format!("Stddev too high: {deviation:.6}s")
    });
    lines.push(if passed { "PASS" } else { "FAIL" }.to_owned());
    (lines, passed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::load::Tally;

    fn verdict_of(latencies: &[(u64, u64)], error: Option<&str>) -> String {
        let mut tally = Tally::new();
        for (count, millis) in latencies {
            (0..*count).for_each(|_| tally.record_response(Duration::from_millis(*millis)));
        }
        error.into_iter().for_each(|text| tally.record_failure(text.to_owned()));
        verdict(&Outcome { tally, elapsed: Duration::from_secs(10) }, 10).0.join("\n")
    }

    #[test]
    fn verdict_checks_each_threshold() {
        assert_eq!(
            verdict_of(&[(100, 1)], None),
            "PASS: Throughput is 11 writes/s\nPASS: Slowest request took 0.001000s\n\
             PASS: Stddev is 0.000000s\nPASS"
        );
        let slow = verdict_of(&[(45, 1), (45, 1001)], Some("lost"));
        let expected = "FAIL: too many errors\nFAIL: ERROR(lost) -> 1\n\
                        FAIL: Throughput too low: 10 writes/s\nSlowest request took too long: 1.00";
        assert!(slow.starts_with(expected), "{slow}");
        assert!(slow.contains("\nStddev too high: 0.5") && slow.ends_with("\nFAIL"), "{slow}");
    }
}
