//! Shows how costs scale with the number of stored objects. Converts the JSON lines of
//! `scripts/growth.sh` to a table and a chart.
//!
//! ```text
//! {"of":"leases","count":1000,"base_kib":20480,"run":{"load":"put",...}}
//! ```
//! Each line is one workload run with `count` objects present. Repeated runs are reduced to their
//! median. The memory per object is the growth from `base_kib`, measured before the objects were
//! created, to just before the run, divided by `count`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use serde::Deserialize;

use super::chart::{self, Panel, Row, Series};
use super::compare::{format_value, median};

/// Memory growth below this is indistinguishable from noise.
const MIN_GROWTH_KIB: f64 = 1024.0;

#[derive(Deserialize)]
struct Line {
    of: String,
    count: u64,
    base_kib: Option<f64>,
    run: Run,
}

#[derive(Deserialize)]
struct Run {
    load: String,
    server: Server,
}

#[derive(Deserialize)]
struct Server {
    cpu_us_per_op: f64,
    before_kib: f64,
}

/// One measurement as a function of the object count.
struct Curve {
    object_kind: String,
    name: String,
    /// All samples for each count.
    values: BTreeMap<u64, Vec<f64>>,
}

/// Renders the Markdown table and the SVG chart for the contents of a results file.
pub(crate) fn table_and_chart(lines: &str) -> Result<(String, String), String> {
    let mut all = Vec::new();
    for (number, line) in lines.lines().enumerate() {
        let parsed = serde_json::from_str::<Line>(line);
        all.push(parsed.map_err(|error| format!("line {}: {error}", number + 1))?);
    }
    let costs = curves(&all, |line| Some((line.run.load.clone(), line.run.server.cpu_us_per_op)));
    let memory = curves(&all, |line| Some(("memory".to_owned(), line.bytes_per_object()?)));
    let rows = [
        Row { unit: "us of CPU per operation", panels: panels(&costs) },
        Row { unit: "bytes of memory each", panels: panels(&memory) },
    ];
    Ok((table(&costs, &memory), chart::draw(&rows)))
}

impl Line {
    fn bytes_per_object(&self) -> Option<f64> {
        let growth = self.run.server.before_kib - self.base_kib?;
        (growth >= MIN_GROWTH_KIB).then_some(growth * 1024.0 / self.count as f64)
    }
}

impl Curve {
    /// Returns the median for each count, in ascending order of counts.
    fn points(&self) -> impl Iterator<Item = (u64, f64)> {
        self.values.iter().filter_map(|(count, values)| Some((*count, median(values.clone())?)))
    }
}

/// Groups the values that `figure` extracts into curves, in order of first appearance.
fn curves(lines: &[Line], figure: impl Fn(&Line) -> Option<(String, f64)>) -> Vec<Curve> {
    let mut curves: Vec<Curve> = Vec::new();
    for line in lines {
        let Some((name, value)) = figure(line) else { continue };
        let known =
            curves.iter().position(|curve| curve.object_kind == line.of && curve.name == name);
        let at = known.unwrap_or(curves.len());
        if known.is_none() {
            curves.push(Curve { object_kind: line.of.clone(), name, values: BTreeMap::new() });
        }
        curves[at].values.entry(line.count).or_default().push(value);
    }
    curves
}

/// Builds one panel per kind of object.
fn panels(curves: &[Curve]) -> Vec<Panel<'_>> {
    let mut panels: Vec<Panel<'_>> = Vec::new();
    for curve in curves {
        let points = curve.points().map(|(count, value)| (count as f64, value)).collect();
        let series = Series { name: &curve.name, points };
        match panels.iter_mut().find(|panel| panel.x_label == curve.object_kind) {
            Some(panel) => panel.series.push(series),
            None => panels.push(Panel { x_label: &curve.object_kind, series: vec![series] }),
        }
    }
    panels
}

/// Renders a table with a column per count and a row per curve.
fn table(costs: &[Curve], memory: &[Curve]) -> String {
    let both = || costs.iter().chain(memory);
    let counts: BTreeSet<u64> = both().flat_map(|curve| curve.values.keys().copied()).collect();
    let mut text = "| number of objects | |".to_owned();
    let mut line = |cells: &str| text.push_str(cells);
    for count in &counts {
        line(&format!(" {} |", chart::decimal(*count as f64)));
    }
    line(&format!("\n|---|---|{}\n", "---:|".repeat(counts.len())));
    let units = costs.iter().map(|curve| (curve, "us")).chain(memory.iter().map(|of| (of, "B")));
    for (curve, unit) in units {
        let _ = write!(text, "| {} | {}, {unit} |", curve.object_kind, curve.name); // Cannot fail.
        for count in &counts {
            let value = curve.points().find(|(at, _)| at == count);
            let cell = value.map(|(_, value)| format_value(Some(value)));
            let _ = write!(text, " {}|", cell.map_or(String::new(), |cell| cell + " "));
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(curve: &str, count: u64, load: &str, cpu: f64, kib: u64) -> String {
        format!(
            r#"{{"of":"{curve}","count":{count},"base_kib":1000,"run":{{"load":"{load}","clients":1,"server":{{"cpu_us_per_op":{cpu},"before_kib":{kib}}}}}}}"#
        )
    }

    #[test]
    fn a_row_for_each_load_and_one_for_the_memory_of_an_item() {
        let lines = [
            line("keys", 100_000, "put", 25.0, 11_000),
            line("keys", 100_000, "put", 25.2, 11_000),
            line("keys", 100_000, "put", 95.0, 11_000),
            line("keys", 10_000, "put", 24.0, 1_500),
            line("leases", 100_000, "keep-alive", 1.5, 51_000),
        ];
        let (table, chart) = table_and_chart(&lines.join("\n")).unwrap();
        let expected = "| number of objects | | 10⁴ | 10⁵ |\n|---|---|---:|---:|\n\
                        | keys | put, us | 24.0 | 25.2 |\n\
                        | leases | keep-alive, us | | 1.50 |\n\
                        | keys | memory, B | | 102 |\n\
                        | leases | memory, B | | 512 |\n";
        assert_eq!(table, expected);
        assert!(chart.contains("keep-alive"), "{chart}");
        assert!(table_and_chart("x").err().is_some_and(|error| error.starts_with("line 1: ")));
    }
}
