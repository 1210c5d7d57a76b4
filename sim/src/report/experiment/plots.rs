//! Box plots with a row for each variant, and the distribution of the time without a leader.
//!
//! Plots have an opaque background, so they are readable on light and on dark pages.

use std::io;
use std::path::Path;

use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use super::metrics::{
    LEADERLESS, MESSAGES, Metric, READS, RECOVERED, Samples, TERMS, WRITES, passed,
};
use crate::search::experiment::{Results, Variant, variant_name};

type Drawn<T = ()> = Result<T, DrawingAreaErrorKind<io::Error>>;
type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

const FONT: (&str, u32) = ("sans-serif", 16);
const TITLE_FONT: (&str, u32) = ("sans-serif", 21);
/// In pixels. Without font metrics, the width of a label is estimated from its length.
const LETTER_WIDTH: u32 = 7;
const PLOT_WIDTH: u32 = 620;
const ROW_HEIGHT: u32 = 26;
const GRID: RGBColor = RGBColor(225, 225, 225);
/// Okabe and Ito's colors, which readers with color blindness can tell apart.
const COLORS: [RGBColor; 6] = [
    RGBColor(0, 114, 178),
    RGBColor(213, 94, 0),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(0, 0, 0),
    RGBColor(230, 159, 0),
];

pub(crate) fn write(results: &Results, directory: &Path) -> Drawn {
    let plots: [(&str, &str, &[Metric]); 4] = [
        ("leaderless.svg", "Time without a leader (ms)", &[LEADERLESS]),
        ("latency.svg", "Latency of successful requests (ms)", &[READS, WRITES]),
        ("terms.svg", "New terms", &[TERMS]),
        ("messages.svg", "Messages", &[MESSAGES]),
    ];
    for (file, title, metrics) in plots {
        boxes(&directory.join(file), title, &rows(results, metrics))?;
    }
    distribution(&directory.join("leaderless-cdf.svg"), plots[0].1, &rows(results, &[RECOVERED]))
}

/// One metric of one variant.
struct Row {
    label: String,
    color: RGBColor,
    samples: Option<Samples>,
    /// The number of runs that passed.
    runs: usize,
}

/// Returns at least one row for each variant, so that one without samples is not overlooked.
fn rows(results: &Results, metrics: &[Metric]) -> Vec<Row> {
    let mut rows = Vec::new();
    for variant in &results.variants {
        let name = variant_name(&results.axes, &variant.values) + &caveats(variant);
        let (runs, before) = (passed(variant).count(), rows.len());
        for (metric, color) in metrics.iter().zip(COLORS) {
            let label = match metrics {
                [_] => name.clone(),
                _ => format!("{name}: {}s", metric.name.trim_end_matches("_ms")),
            };
            rows.extend(metric.of(variant).map(|it| Row { label, color, samples: Some(it), runs }));
        }
        if rows.len() == before {
            rows.push(Row { label: name, color: BLACK, samples: None, runs });
        }
    }
    rows
}

/// Counts the runs whose outage was cut off, and those that the plots omit.
fn caveats(variant: &Variant) -> String {
    let leaderless = passed(variant).filter(|run| run.leader.is_none()).count();
    let runs = variant.runs.len();
    let counts = [(leaderless, "ended leaderless"), (runs - passed(variant).count(), "failed")];
    let notes = counts.iter().filter(|(count, _)| *count > 0);
    notes.map(|(count, what)| format!(" ({count}/{runs} {what})")).collect::<Vec<_>>().concat()
}

/// The horizontal axis. It is logarithmic if the samples are positive and far apart.
struct Scale {
    is_logarithmic: bool,
    from: f64,
    to: f64,
}

impl Scale {
    fn new(rows: &[Row]) -> Self {
        let samples = || rows.iter().filter_map(|row| row.samples.as_ref());
        let min = samples().map(|it| it.percentile(0)).fold(f64::INFINITY, f64::min);
        let max = samples().map(|it| it.percentile(100)).fold(1.0, f64::max);
        if min > 0.0 && max > 100.0 * min {
            Self { is_logarithmic: true, from: min.log10().floor(), to: max.log10() + 0.05 }
        } else {
            Self { is_logarithmic: false, from: -0.02 * max, to: 1.04 * max }
        }
    }

    fn position(&self, value: f64) -> f64 {
        if self.is_logarithmic { value.log10() } else { value }
    }

    /// The maximum number of labels. On a logarithmic axis, this leaves only powers of ten.
    fn labels(&self) -> usize {
        if self.is_logarithmic { (self.to - self.from) as usize + 2 } else { 8 }
    }

    fn label(&self, position: f64) -> String {
        let value = if self.is_logarithmic { 10_f64.powf(position) } else { position };
        ((value * 1000.0).round().abs() / 1000.0).to_string()
    }
}

/// Returns an empty plot, and the width that it reserves for the labels of `rows`.
fn canvas<'a>(file: &'a Path, rows: &[Row], min_height: u32) -> Drawn<(Area<'a>, u32)> {
    let letters = rows.iter().map(|row| row.label.chars().count()).fold(0, usize::max);
    let labels = letters as u32 * LETTER_WIDTH + 50;
    let height = min_height.max(rows.len() as u32 * ROW_HEIGHT + 110);
    let area = SVGBackend::new(file, (PLOT_WIDTH + labels, height)).into_drawing_area();
    area.fill(&WHITE)?;
    Ok((area, labels))
}

fn text_style(anchor: HPos) -> TextStyle<'static> {
    TextStyle::from(FONT).pos(Pos::new(anchor, VPos::Center))
}

fn boxes(file: &Path, title: &str, rows: &[Row]) -> Drawn {
    let ((area, labels), scale) = (canvas(file, rows, 0)?, Scale::new(rows));
    let mut chart = ChartBuilder::on(&area)
        .caption(title, TITLE_FONT)
        .margin(12)
        .margin_left(labels)
        .margin_right(30)
        .x_label_area_size(50)
        .build_cartesian_2d(scale.from..scale.to, 0.0..rows.len() as f64)?;
    chart
        .configure_mesh()
        .disable_y_mesh()
        .max_light_lines(0)
        .bold_line_style(GRID)
        .label_style(FONT)
        .x_labels(scale.labels())
        .x_label_formatter(&|position| scale.label(*position))
        .x_desc("Line: minimum to maximum. Box: middle half. Dot: median.")
        .draw()?;
    for (index, Row { label, color, samples, .. }) in rows.iter().rev().enumerate() {
        let y = index as f64 + 0.5;
        let (left, middle) = chart.backend_coord(&(scale.from, y));
        area.draw_text(label, &text_style(HPos::Right), (left - 8, middle))?;
        let Some(samples) = samples else { continue };
        let (x, plot) =
            (|percent| scale.position(samples.percentile(percent)), chart.plotting_area());
        plot.draw(&PathElement::new([(scale.from, y), (x(0), y)], GRID))?;
        plot.draw(&PathElement::new([(x(0), y), (x(100), y)], color))?;
        plot.draw(&Rectangle::new([(x(25), y + 0.3), (x(75), y - 0.3)], color.mix(0.4).filled()))?;
        plot.draw(&Circle::new((x(50), y), 4, color.filled()))?;
    }
    area.present()
}

fn distribution(file: &Path, title: &str, rows: &[Row]) -> Drawn {
    let ((area, labels), scale) = (canvas(file, rows, 380)?, Scale::new(rows));
    let mut chart = ChartBuilder::on(&area)
        .margin(16)
        .margin_right(labels + 20)
        .x_label_area_size(45)
        .y_label_area_size(60)
        .build_cartesian_2d(scale.from..scale.to, 0.0..100.0)?;
    chart
        .configure_mesh()
        .max_light_lines(0)
        .bold_line_style(GRID)
        .label_style(FONT)
        .x_labels(scale.labels())
        .x_label_formatter(&|position| scale.label(*position))
        .x_desc(title)
        .y_labels(6)
        .y_label_formatter(&|percent| format!("{percent}%"))
        .y_desc("Cumulative share of runs")
        .draw()?;
    for (index, Row { label, samples, runs, .. }) in rows.iter().enumerate() {
        let (x, y) = (PLOT_WIDTH as i32, 30 + index as i32 * ROW_HEIGHT as i32);
        curve(&area, index, vec![(x, y), (x + 28, y)])?;
        area.draw_text(label, &text_style(HPos::Left), (x + 36, y))?;
        let Some(samples) = samples else { continue };
        let share = samples.count() as f64 / *runs as f64;
        let point = |percent| (scale.position(samples.percentile(percent)), percent as f64 * share);
        curve(&area, index, (0..=100).map(|it| chart.backend_coord(&point(it))).collect())?;
    }
    area.present()
}

/// Draws a line in the style of a variant. When the colors repeat, the dashes change.
fn curve(area: &Area<'_>, variant: usize, points: Vec<(i32, i32)>) -> Drawn {
    let style = COLORS[variant % COLORS.len()].stroke_width(2);
    match (variant / COLORS.len()) as u32 {
        0 => area.draw(&PathElement::new(points, style)),
        round => DashedLineSeries::new(points, 8_u32.div_ceil(round), 4, style)
            .into_iter()
            .try_for_each(|dashes| area.draw(&dashes)),
    }
}
