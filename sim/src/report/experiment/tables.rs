//! The table for the terminal, and the CSV files. Each row begins with the values of its variant.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use super::metrics::{
    FAILED, LEADERLESS, MESSAGES, Metric, PER_RUN, READS, SUCCEEDED, TERMS, WRITES, millis, passed,
};
use crate::search::experiment::{Request, Results, Variant};

type Row = Vec<String>;

/// Returns a table with a row for each variant.
#[must_use]
pub fn table(results: &Results) -> String {
    let column = |heading: &str, cell: &dyn Fn(&Variant) -> String| -> Vec<String> {
        [heading.to_owned()].into_iter().chain(results.variants.iter().map(cell)).collect()
    };
    let number = |value: Option<f64>| value.map_or("-".to_owned(), |it| format!("{it:.1}"));
    let median = |metric: Metric| {
        column(metric.name, &|variant| number(metric.of(variant).map(|it| it.percentile(50))))
    };
    let mut columns = vec![(0..=results.variants.len()).map(|it| it.to_string()).collect::<Row>()];
    columns[0][0].clear();
    let axes = results.axes.iter().enumerate();
    columns.extend(axes.map(|(at, axis)| column(axis, &|variant| variant.values[at].clone())));
    columns.extend([
        median(LEADERLESS),
        column("mean", &|variant| number(LEADERLESS.of(variant).map(|it| it.mean()))),
        column("max", &|variant| number(LEADERLESS.of(variant).map(|it| it.percentile(100)))),
        column("no_leader", &|variant| {
            let leaderless = passed(variant).filter(|run| run.leader.is_none());
            format!("{}/{}", leaderless.count(), passed(variant).count())
        }),
    ]);
    let count = |metric| median(metric).iter().map(|it| it.replace(".0", "")).collect();
    columns.extend([TERMS, MESSAGES].map(count));
    if results.variants.iter().flat_map(passed).any(|run| !run.requests.is_empty()) {
        columns.extend([count(SUCCEEDED), count(FAILED), median(READS), median(WRITES)]);
    }
    let mut lines = vec![String::new(); results.variants.len() + 1];
    for cells in columns {
        let width = cells.iter().map(|cell| cell.chars().count()).fold(0, usize::max);
        lines.iter_mut().zip(cells).for_each(|(line, cell)| *line += &format!("  {cell:>width$}"));
    }
    lines.join("\n")
        + "\nFigures are medians, except for the mean and max of leaderless_ms. no_leader counts \
           runs that ended without a leader."
}

pub(crate) fn write(results: &Results, directory: &Path) -> io::Result<()> {
    let write = |name: &str, headings: &str, rows: fn(&Variant) -> Vec<Row>| {
        let mut file = BufWriter::new(File::create(directory.join(name))?);
        let headings: Row = headings.split(',').map(str::to_owned).collect();
        writeln!(file, "{}", csv_line(&results.axes, &headings))?;
        for variant in &results.variants {
            for row in rows(variant) {
                writeln!(file, "{}", csv_line(&variant.values, &row))?;
            }
        }
        file.flush()
    };
    let metrics = PER_RUN.map(|metric| metric.name).join(",");
    write("runs.csv", &format!("seed,{metrics},final_leader,violation"), runs)?;
    write("requests.csv", "seed,client_number,request_kind,sent_ms,latency_ms,rejected", requests)?;
    write("summary.csv", "metric,samples,mean,min,p25,median,p75,p99,max", summary)
}

fn runs(variant: &Variant) -> Vec<Row> {
    let rows = variant.runs.iter().map(|run| {
        let mut row = vec![run.seed.to_string()];
        row.extend(PER_RUN.iter().flat_map(|metric| metric.of_run(run)).map(|it| it.to_string()));
        row.extend([optional(run.leader), optional(run.violation.as_ref())]);
        row
    });
    rows.collect()
}

fn requests(variant: &Variant) -> Vec<Row> {
    let row = |seed: u64, request: &Request| {
        vec![
            seed.to_string(),
            request.client.to_string(),
            request.kind.to_owned(),
            millis(request.sent).to_string(),
            optional(request.latency.map(millis)),
            request.is_rejected.to_string(),
        ]
    };
    variant.runs.iter().flat_map(|run| run.requests.iter().map(|it| row(run.seed, it))).collect()
}

fn summary(variant: &Variant) -> Vec<Row> {
    let rows = PER_RUN.into_iter().chain([READS, WRITES]).filter_map(|metric| {
        let samples = metric.of(variant)?;
        let mean = format!("{:.3}", samples.mean());
        let mut row = vec![metric.name.to_owned(), samples.count().to_string(), mean];
        row.extend([0, 25, 50, 75, 99, 100].map(|it| samples.percentile(it).to_string()));
        Some(row)
    });
    rows.collect()
}

fn optional(value: Option<impl ToString>) -> String {
    value.map(|it| it.to_string()).unwrap_or_default()
}

fn csv_line(variant: &[String], row: &[String]) -> String {
    variant.iter().chain(row).map(|text| csv_cell(text)).collect::<Row>().join(",")
}

/// A spreadsheet takes a cell that begins with an operator for a formula, unless it is a number.
fn csv_cell(text: &str) -> String {
    let is_number = text.trim_end_matches('%').parse::<f64>().is_ok_and(f64::is_finite);
    let prefix = if text.starts_with(['=', '+', '-', '@']) && !is_number { "'" } else { "" };
    // Some locales split cells at a semicolon.
    if text.contains([',', ';', '\t', '"', '\n']) {
        format!("\"{prefix}{}\"", text.replace('"', "\"\""))
    } else {
        format!("{prefix}{text}")
    }
}
