//! The report of a run: text for people, or one line of JSON for scripts.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

use super::load::Outcome;
use super::process::Usage;

/// The parameters of a run.
#[derive(Clone, Serialize)]
pub(crate) struct Title {
    /// The name of the load.
    pub load: String,
    /// The servers.
    pub endpoints: Vec<String>,
    /// The number of clients, or of watchers.
    pub clients: u64,
    /// How many connections they share.
    pub conns: usize,
    /// The key size in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_size: Option<usize>,
    /// The value size in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub val_size: Option<usize>,
    /// The planned number of operations.
    pub requests: u64,
}

/// The results of one run.
#[derive(Serialize)]
pub(crate) struct Summary {
    #[serde(flatten)]
    title: Title,
    answered: u64,
    absent: u64,
    errors: BTreeMap<String, u64>,
    seconds: f64,
    ops_per_second: f64,
    p50_us: u64,
    p90_us: u64,
    p99_us: u64,
    p999_us: u64,
    max_us: u64,
    client_cpu_us_per_op: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    server: Option<Server>,
    #[serde(skip)]
    chart: String,
}

#[derive(Serialize)]
struct Server {
    cpu_us_per_op: f64,
    cores_busy: f64,
    /// Resident memory before the first request.
    before_kib: u64,
    rss_kib: u64,
    peak_kib: u64,
}

/// The CPU time and memory of processes, before and after a run.
pub(crate) struct Span {
    /// At the first request.
    pub before: Usage,
    /// After the last response.
    pub after: Usage,
}

impl Span {
    fn cpu(&self) -> Duration {
        self.after.cpu.saturating_sub(self.before.cpu)
    }
}

impl Summary {
    /// Computes the results of a run. `server` is `None` if its processes are unknown.
    pub(crate) fn new(
        title: Title,
        outcome: &Outcome,
        client: &Span,
        server: Option<&Span>,
    ) -> Self {
        let latencies = &outcome.tally.latencies;
        let answered = latencies.len();
        let seconds = outcome.elapsed.as_secs_f64();
        let per_op = |span: &Span| span.cpu().as_secs_f64() * 1e6 / answered.max(1) as f64;
        Self {
            title,
            answered,
            absent: outcome.tally.absent,
            errors: outcome.tally.errors.clone(),
            seconds,
            ops_per_second: answered as f64 / seconds,
            p50_us: latencies.value_at_quantile(0.5),
            p90_us: latencies.value_at_quantile(0.9),
            p99_us: latencies.value_at_quantile(0.99),
            p999_us: latencies.value_at_quantile(0.999),
            max_us: latencies.max(),
            client_cpu_us_per_op: per_op(client),
            server: server.map(|span| Server {
                cpu_us_per_op: per_op(span),
                cores_busy: span.cpu().as_secs_f64() / seconds,
                before_kib: span.before.rss,
                rss_kib: span.after.rss,
                peak_kib: span.after.peak,
            }),
            chart: chart(latencies),
        }
    }

    /// Overrides the workload's name.
    pub(crate) fn rename(&mut self, load: &str) {
        load.clone_into(&mut self.title.load);
    }

    /// Returns whether every request succeeded.
    pub(crate) fn is_clean(&self) -> bool {
        self.errors.is_empty() && self.answered == self.title.requests
    }

    /// Formats the results as one line of JSON.
    pub(crate) fn json(&self) -> String {
        serde_json::to_string(self).expect("numbers and texts always have a JSON form")
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Title { load, clients, conns, requests, .. } = &self.title;
        writeln!(f, "{load}: {requests} operations on {}", self.title.endpoints.join(","))?;
        writeln!(f, "  {clients} clients over {conns} connections")?;
        writeln!(f, "throughput  {:.0} op/s in {:.2} s", self.ops_per_second, self.seconds)?;
        if self.answered > 0 {
            writeln!(
                f,
                "latency     p50 {}  p90 {}  p99 {}  p99.9 {}  max {}",
                Micros(self.p50_us),
                Micros(self.p90_us),
                Micros(self.p99_us),
                Micros(self.p999_us),
                Micros(self.max_us)
            )?;
        }
        f.write_str(&self.chart)?;
        if let Some(server) = &self.server {
            write!(f, "server      {:.1} us of CPU per operation, ", server.cpu_us_per_op)?;
            write!(f, "{:.2} cores busy, ", server.cores_busy)?;
            let mib = |kib: u64| kib as f64 / 1024.0;
            writeln!(f, "{:.1} MiB, peak {:.1} MiB", mib(server.rss_kib), mib(server.peak_kib))?;
        }
        writeln!(f, "client      {:.1} us of CPU per operation", self.client_cpu_us_per_op)?;
        if self.absent > 0 {
            writeln!(f, "absent      {} reads found no key", self.absent)?;
        }
        for (text, count) in &self.errors {
            writeln!(f, "error       {count} x {text}")?;
        }
        let failed: u64 = self.errors.values().sum();
        match requests.saturating_sub(self.answered + failed) {
            0 => Ok(()),
            unsent => writeln!(f, "not sent    {unsent} requests: all connections failed"),
        }
    }
}

/// A latency, with the unit that leaves the fewest digits.
struct Micros(u64);

impl fmt::Display for Micros {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0..1_000 => write!(f, "{} us", self.0),
            1_000..1_000_000 => write!(f, "{:.2} ms", self.0 as f64 / 1e3),
            1_000_000.. => write!(f, "{:.2} s", self.0 as f64 / 1e6),
        }
    }
}

/// Draws a latency histogram with a row per power of two.
fn chart(latencies: &Histogram<u64>) -> String {
    const WIDTH: u64 = 40;
    let mut rows = Vec::new();
    let (mut from, mut end) = (0, 64);
    while from <= latencies.max() && !latencies.is_empty() {
        rows.push((end, latencies.count_between(from, end - 1)));
        (from, end) = (end, end * 2);
    }
    let first = rows.iter().position(|(_, count)| *count > 0).unwrap_or(rows.len());
    let max_count = rows.iter().map(|(_, count)| *count).max().unwrap_or(0).max(1);
    let mut text = String::new();
    for (end, count) in &rows[first..] {
        let bar = "#".repeat((count * WIDTH).div_ceil(max_count) as usize);
        let share = *count as f64 * 100.0 / latencies.len() as f64;
        let below = Micros(*end).to_string();
        writeln!(text, "  < {below:>9} {share:>6.2}% {bar}").expect("a String takes any text");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_for_each_doubling_between_the_fastest_and_the_slowest() {
        let mut latencies = Histogram::new(3).unwrap();
        latencies.record_n(100, 3).unwrap();
        latencies.record(300).unwrap();
        let bar = "#".repeat(40);
        let third = "#".repeat(14);
        let expected = format!(
            "  <    128 us  75.00% {bar}\n  <    256 us   0.00% \n  <    512 us  25.00% {third}\n"
        );
        assert_eq!(chart(&latencies), expected);
        assert_eq!(chart(&Histogram::new(3).unwrap()), "");
    }

    #[test]
    fn latencies_are_printed_with_a_fitting_unit() {
        let shown = [999, 1_234, 5_678_901].map(|micros| Micros(micros).to_string());
        assert_eq!(shown, ["999 us", "1.23 ms", "5.68 s"]);
    }
}
