//! Converts the JSON lines of `scripts/bench.sh` to Markdown tables. Each value is the median over
//! the runs of one store and workload.
//!
//! ```text
//! {"kind":"load","store":"etcd","members":3,"run":{"load":"put","clients":64,...}}
//! {"kind":"restart","store":"etcd","members":1,"seconds":3.1}
//! {"kind":"backup","store":"etcd","members":1,"seconds":4.2}
//! {"kind":"catch-up","store":"etcd","members":3,"share":0.71,"share_of_three":0.9,"seconds":4.2}
//! {"kind":"figure","store":"etcd","members":3,"title":"Write pause, ms","value":1160}
//! ```

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use serde::Deserialize;

const OURS: &str = "quorate";
const THEIRS: &str = "etcd";
/// The server without a store (`echo.rs`), which measures the cost of gRPC alone.
const BASELINE: &str = "echo";

#[derive(Deserialize)]
struct Line {
    store: String,
    members: u32,
    #[serde(flatten)]
    kind: Kind,
}

#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
enum Kind {
    /// The throughput, latency and cost of a workload.
    Load { run: Run },
    /// The memory usage of a filled store.
    Memory { run: Run },
    /// The time from restarting a killed member to its first response.
    Restart { seconds: f64 },
    /// A backup of a filled store.
    Backup { seconds: f64 },
    /// The relative throughput while a member catches up, and how long that takes.
    CatchUp { share: f64, share_of_three: f64, seconds: f64 },
    /// A measurement whose title includes its unit.
    Figure { title: String, value: f64 },
}

#[derive(Deserialize)]
struct Run {
    load: String,
    clients: u32,
    ops_per_second: f64,
    p50_us: f64,
    p99_us: f64,
    server: Server,
}

#[derive(Deserialize)]
struct Server {
    cpu_us_per_op: f64,
    rss_kib: f64,
}

/// A row of the comparison: members, load, clients.
type Row<'a> = (u32, &'a str, u32);

/// The result of one workload run.
struct Load<'a> {
    store: &'a str,
    members: u32,
    run: &'a Run,
}

/// Extracts a measurement from a run.
type Figure = fn(&Run) -> f64;
/// Extracts a measurement from a line of another kind than `Load`.
type Other = fn(&Kind) -> Option<f64>;

/// Renders the tables for the contents of a results file.
pub(crate) fn tables(lines: &str) -> Result<String, String> {
    let mut all = Vec::new();
    for (number, line) in lines.lines().enumerate() {
        let parsed = serde_json::from_str::<Line>(line);
        all.push(parsed.map_err(|error| format!("line {}: {error}", number + 1))?);
    }
    let mut text = String::new();
    let loads: Vec<Load<'_>> = all.iter().filter_map(Line::load).collect();
    write_loads(&mut text, &loads)
        .and_then(|()| write_baseline(&mut text, &loads))
        .and_then(|()| write_others(&mut text, &all))
        .and_then(|()| write_figures(&mut text, &all))
        .map_err(|_| "cannot format a table".to_owned())?;
    Ok(text)
}

impl Line {
    fn load(&self) -> Option<Load<'_>> {
        match &self.kind {
            Kind::Load { run } => Some(Load { store: &self.store, members: self.members, run }),
            Kind::Memory { .. }
            | Kind::Restart { .. }
            | Kind::Backup { .. }
            | Kind::CatchUp { .. }
            | Kind::Figure { .. } => None,
        }
    }
}

fn write_loads(text: &mut String, lines: &[Load<'_>]) -> fmt::Result {
    let rows = rows(lines, |store| store != BASELINE);
    if rows.is_empty() {
        return Ok(());
    }
    text.push_str("| members | load | clients | op/s | server CPU, us/op ");
    writeln!(text, "| p50, us | p99, us | RSS, MiB |")?;
    writeln!(text, "|---|---|---:|---:|---:|---:|---:|---:|")?;
    for ((members, load, clients), lines) in rows {
        let figures: [Figure; 5] = [ops, cpu, p50, p99, rss];
        let cells = figures.map(|figure| versus(|store| samples(&lines, store, figure)));
        writeln!(text, "| {members} | {load} | {clients} | {} |", cells.join(" | "))?;
    }
    writeln!(text, "\nEach cell: {OURS} / {THEIRS} (their ratio).\n")
}

fn write_baseline(text: &mut String, lines: &[Load<'_>]) -> fmt::Result {
    let rows = rows(lines, |store| store == BASELINE);
    if rows.is_empty() {
        return Ok(());
    }
    writeln!(
        text,
        "| baseline: gRPC echo server | clients | op/s | server CPU, us/op | p50, us |"
    )?;
    writeln!(text, "|---|---:|---:|---:|---:|")?;
    for ((_, load, clients), lines) in rows {
        let load = load.split(' ').next().unwrap_or(load);
        let figures: [Figure; 3] = [ops, cpu, p50];
        let cells = figures.map(|figure| format_value(median(samples(&lines, BASELINE, figure))));
        writeln!(text, "| {load} | {clients} | {} |", cells.join(" | "))?;
    }
    writeln!(text)
}

fn write_others(text: &mut String, lines: &[Line]) -> fmt::Result {
    let figures: [(&str, Other); 6] = [
        ("Resident memory of one member after loading the keys, MiB", memory),
        ("Time from restart after SIGKILL to first response, with the keys loaded, s", restart),
        ("Time to save a backup of the loaded keys, s", backup),
        ("Throughput during a member's catch-up, relative to two members before it", share),
        (
            "Throughput during a member's catch-up, relative to three members after it",
            share_of_three,
        ),
        ("Time from a lagging member's start to its first response under load, s", caught_up),
    ];
    for (title, figure) in figures {
        let samples_of = |store: &str| -> Vec<f64> {
            let lines = lines.iter().filter(|line| line.store == store);
            lines.filter_map(|line| figure(&line.kind)).collect()
        };
        if !(samples_of(OURS).is_empty() && samples_of(THEIRS).is_empty()) {
            writeln!(text, "{title}: {}.\n", versus(samples_of))?;
        }
    }
    Ok(())
}

fn write_figures(text: &mut String, lines: &[Line]) -> fmt::Result {
    let mut rows: BTreeMap<&str, BTreeMap<&str, Vec<f64>>> = BTreeMap::new();
    for line in lines {
        if let Kind::Figure { title, value } = &line.kind {
            rows.entry(title).or_default().entry(&line.store).or_default().push(*value);
        }
    }
    if !rows.is_empty() {
        writeln!(text, "| measurement | {OURS} / {THEIRS} (ratio) |\n|---|---:|")?;
    }
    for (title, stores) in rows {
        let cell = versus(|store| stores.get(store).cloned().unwrap_or_default());
        writeln!(text, "| {title} | {cell} |")?;
    }
    Ok(())
}

/// Groups the selected stores' results into rows, sorted by members, workload and clients.
fn rows<'a>(
    lines: &'a [Load<'a>],
    is_wanted: impl Fn(&str) -> bool,
) -> BTreeMap<Row<'a>, Vec<&'a Load<'a>>> {
    let mut rows: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for line in lines.iter().filter(|line| is_wanted(line.store)) {
        let row = (line.members, line.run.load.as_str(), line.run.clients);
        rows.entry(row).or_default().push(line);
    }
    rows
}

fn ops(run: &Run) -> f64 {
    run.ops_per_second
}

fn cpu(run: &Run) -> f64 {
    run.server.cpu_us_per_op
}

fn p50(run: &Run) -> f64 {
    run.p50_us
}

fn p99(run: &Run) -> f64 {
    run.p99_us
}

fn rss(run: &Run) -> f64 {
    run.server.rss_kib / 1024.0
}

fn memory(kind: &Kind) -> Option<f64> {
    if let Kind::Memory { run } = kind { Some(rss(run)) } else { None }
}

fn restart(kind: &Kind) -> Option<f64> {
    if let Kind::Restart { seconds } = kind { Some(*seconds) } else { None }
}

fn backup(kind: &Kind) -> Option<f64> {
    if let Kind::Backup { seconds } = kind { Some(*seconds) } else { None }
}

fn share(kind: &Kind) -> Option<f64> {
    if let Kind::CatchUp { share, .. } = kind { Some(*share) } else { None }
}

fn share_of_three(kind: &Kind) -> Option<f64> {
    if let Kind::CatchUp { share_of_three, .. } = kind { Some(*share_of_three) } else { None }
}

fn caught_up(kind: &Kind) -> Option<f64> {
    if let Kind::CatchUp { seconds, .. } = kind { Some(*seconds) } else { None }
}

/// Returns a measurement from every run of one store.
fn samples(lines: &[&Load<'_>], store: &str, figure: Figure) -> Vec<f64> {
    lines.iter().filter(|line| line.store == store).map(|line| figure(line.run)).collect()
}

fn versus(samples_of: impl Fn(&str) -> Vec<f64>) -> String {
    let (ours, theirs) = (median(samples_of(OURS)), median(samples_of(THEIRS)));
    let ratio = match (ours, theirs) {
        (Some(ours), Some(theirs)) if theirs > 0.0 => format!(" ({:.2})", ours / theirs),
        _ => String::new(),
    };
    format!("{} / {}{ratio}", format_value(ours), format_value(theirs))
}

/// Returns the median, or `None` if there are no values.
pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() {
        0 => None,
        count if count % 2 == 1 => Some(values[middle]),
        _ => Some((values[middle - 1] + values[middle]) / 2.0),
    }
}

/// Formats a value with three digits, or more if its integer part needs them.
pub(crate) fn format_value(value: Option<f64>) -> String {
    match value {
        None => "-".to_owned(),
        Some(value) if value < 10.0 => format!("{value:.2}"),
        Some(value) if value < 100.0 => format!("{value:.1}"),
        Some(value) => format!("{value:.0}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(kind: &str, store: &str, load: &str, ops: u32) -> String {
        let server = r#"{"cpu_us_per_op":20.5,"cores_busy":1,"rss_kib":2048,"peak_kib":1}"#;
        let rest = format!(r#""ops_per_second":{ops},"p50_us":7,"p99_us":70,"server":{server}"#);
        format!(
            r#"{{"kind":"{kind}","store":"{store}","members":3,"run":{{"load":"{load}","clients":64,{rest}}}}}"#
        )
    }

    #[test]
    fn figures_with_one_title_share_a_row() {
        let figures = [(OURS, "a", 10), (OURS, "b", 1), (THEIRS, "a", 80), (OURS, "a", 30)];
        let lines = figures.map(|(store, title, value)| {
            format!(r#"{{"kind":"figure","store":"{store}","members":1,"title":"{title}","value":{value}}}"#)
        });
        let text = tables(&lines.join("\n")).unwrap();
        assert!(text.ends_with("| a | 20.0 / 80.0 (0.25) |\n| b | 1.00 / - |\n"), "{text}");
    }

    #[test]
    fn medians_of_both_stores_stand_side_by_side() {
        let lines = [
            line("load", "quorate", "put", 300),
            line("load", "etcd", "put", 100),
            line("load", "quorate", "put", 100),
            line("load", "quorate", "put", 200),
            line("load", "echo", "range l", 900),
            line("memory", "quorate", "range l", 1),
            r#"{"kind":"restart","store":"quorate","members":1,"seconds":1.5}"#.to_owned(),
            r#"{"kind":"restart","store":"etcd","members":1,"seconds":3}"#.to_owned(),
            r#"{"kind":"backup","store":"quorate","members":1,"seconds":1}"#.to_owned(),
            r#"{"kind":"catch-up","store":"quorate","members":3,"share":0.9,"share_of_three":0.95,"seconds":4}"#
                .to_owned(),
        ];
        let text = tables(&lines.join("\n")).unwrap();
        let row = "| 3 | put | 64 | 200 / 100 (2.00) | 20.5 / 20.5 (1.00) | 7.00 / 7.00 (1.00) \
                   | 70.0 / 70.0 (1.00) | 2.00 / 2.00 (1.00) |";
        assert!(text.contains(row), "{text}");
        assert!(text.contains("| range | 64 | 900 | 20.5 | 7.00 |"), "{text}");
        assert!(text.contains("after loading the keys, MiB: 2.00 / -."), "{text}");
        assert!(text.contains("response, with the keys loaded, s: 1.50 / 3.00 (0.50)."), "{text}");
        assert!(text.contains("backup of the loaded keys, s: 1.00 / -."), "{text}");
        assert!(text.contains("two members before it: 0.90 / -."), "{text}");
        assert!(text.contains("three members after it: 0.95 / -."), "{text}");
        assert!(text.contains("first response under load, s: 4.00 / -."), "{text}");
        assert_eq!(tables("x").unwrap_err(), "line 1: expected value at line 1 column 1");
    }
}
