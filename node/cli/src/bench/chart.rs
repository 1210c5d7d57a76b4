//! Draws a grid of small log-log charts as SVG.
//!
//! ```text
//!   unit | panel  panel  panel     a row shares its y-axis, and each panel has its own x-axis;
//!   unit | panel  panel            a constant cost is a horizontal line
//! ```
//! The background is transparent and the colors suit both light and dark themes, because an
//! embedded image cannot always detect the theme.

use std::fmt::Write as _;

/// Panels with the same unit.
pub(crate) struct Row<'a> {
    /// The y-axis label.
    pub unit: &'a str,
    /// From left to right.
    pub panels: Vec<Panel<'a>>,
}

/// One chart, whose lines share an x-axis.
pub(crate) struct Panel<'a> {
    /// The x-axis label.
    pub x_label: &'a str,
    /// At most one line per entry of `COLOURS`.
    pub series: Vec<Series<'a>>,
}

/// A line.
pub(crate) struct Series<'a> {
    /// The label in the legend.
    pub name: &'a str,
    /// Positive `(x, y)` pairs, sorted by `x`.
    pub points: Vec<(f64, f64)>,
}

const COLOURS: [&str; 3] = ["#2f81f7", "#d4720b", "#8a63d2"];
const GREY: &str = "#768390";
const LEFT: f64 = 60.0;
const PANEL: (f64, f64) = (180.0, 110.0);
/// The space between panels, and above them for the legend.
const GAP: (f64, f64) = (36.0, 24.0);
/// Below a panel, for its axis.
const AXIS: f64 = 36.0;

/// A logarithmic axis, as the exponents of its first and last power of ten.
#[derive(Clone, Copy)]
struct Decades(i32, i32);

impl Decades {
    fn around(values: impl Iterator<Item = f64>) -> Self {
        let (min, max) = values.fold((f64::MAX, f64::MIN_POSITIVE), |(min, max), value| {
            (min.min(value), max.max(value))
        });
        let from = min.min(max).log10().floor() as i32;
        Self(from, (max.log10().ceil() as i32).max(from + 1))
    }

    /// Returns a value's position on the axis, from 0 to 1.
    fn position(self, value: f64) -> f64 {
        (value.log10() - f64::from(self.0)) / f64::from(self.1 - self.0)
    }

    fn ticks(self) -> impl Iterator<Item = f64> {
        (self.0..=self.1).map(|power| 10_f64.powi(power))
    }
}

/// Returns the SVG document.
pub(crate) fn draw(rows: &[Row<'_>]) -> String {
    let columns = rows.iter().map(|row| row.panels.len()).max().unwrap_or(0) as f64;
    let width = LEFT + columns * (PANEL.0 + GAP.0);
    let height = rows.len() as f64 * (GAP.1 + PANEL.1 + AXIS);
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
         font-family=\"sans-serif\" font-size=\"11\" fill=\"{GREY}\">\n"
    );
    for (number, row) in rows.iter().enumerate() {
        draw_row(&mut svg, row, number as f64 * (GAP.1 + PANEL.1 + AXIS) + GAP.1);
    }
    svg.push_str("</svg>\n");
    svg
}

fn draw_row(svg: &mut String, row: &Row<'_>, top: f64) {
    let points =
        || row.panels.iter().flat_map(|panel| &panel.series).flat_map(|series| &series.points);
    let values = Decades::around(points().map(|(_, value)| *value));
    let middle = top + PANEL.1 / 2.0;
    let _ = writeln!(
        svg,
        "<text transform=\"translate(12 {middle:.0}) rotate(-90)\" text-anchor=\"middle\">{}</text>",
        row.unit
    );
    for tick in values.ticks() {
        let y = top + PANEL.1 * (1.0 - values.position(tick));
        text(svg, (LEFT - 6.0, y + 4.0), "end", &decimal(tick));
    }
    for (number, panel) in row.panels.iter().enumerate() {
        draw_panel(svg, panel, values, (LEFT + number as f64 * (PANEL.0 + GAP.0), top));
    }
}

fn draw_panel(svg: &mut String, panel: &Panel<'_>, values: Decades, (left, top): (f64, f64)) {
    let (right, bottom) = (left + PANEL.0, top + PANEL.1);
    let counts = panel.series.iter().flat_map(|series| &series.points).map(|(count, _)| *count);
    let counts = Decades::around(counts);
    let x = |count: f64| left + PANEL.0 * counts.position(count);
    let y = |value: f64| bottom - PANEL.1 * values.position(value);
    let mut grid = String::new();
    for at in values.ticks().map(y) {
        let _ = write!(grid, "M{left:.0} {at:.1}H{right:.0}"); // Cannot fail, as below.
    }
    for tick in counts.ticks() {
        let _ = write!(grid, "M{:.1} {top:.0}V{bottom:.0}", x(tick));
        text(svg, (x(tick), bottom + 14.0), "middle", &decimal(tick));
    }
    let _ = writeln!(svg, "<path d=\"{grid}\" stroke=\"{GREY}\" stroke-opacity=\".3\"/>");
    text(svg, ((left + right) / 2.0, bottom + 28.0), "middle", panel.x_label);
    let mut names = String::new();
    for (series, colour) in panel.series.iter().zip(COLOURS) {
        let _ = write!(names, "<tspan fill=\"{colour}\">{}</tspan>  ", series.name);
        let mut line = String::new();
        for (count, value) in &series.points {
            let to = if line.is_empty() { 'M' } else { 'L' };
            let _ = write!(line, "{to}{:.1} {:.1}", x(*count), y(*value));
            let (x, y) = (x(*count), y(*value));
            let _ =
                writeln!(svg, "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"2.5\" fill=\"{colour}\"/>");
        }
        let _ = writeln!(
            svg,
            "<path d=\"{line}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.5\"/>"
        );
    }
    text(svg, (left, top - 6.0), "start", names.trim_end());
}

fn text(svg: &mut String, (x, y): (f64, f64), anchor: &str, content: &str) {
    let _ =
        writeln!(svg, "<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{content}</text>");
}

/// Formats large powers of ten with an exponent, such as 10⁴, and other numbers in full.
pub(crate) fn decimal(number: f64) -> String {
    const SUPERSCRIPTS: [char; 10] = ['⁰', '¹', '²', '³', '⁴', '⁵', '⁶', '⁷', '⁸', '⁹'];
    let power = number.log10().round();
    if !(4.0..10.0).contains(&power) || 10_f64.powf(power) != number {
        return number.to_string();
    }
    format!("10{}", SUPERSCRIPTS[power as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn powers_of_ten_are_short() {
        let shown = [0.1, 1.0, 1000.0, 10_000.0, 1e7, 12_345.0].map(decimal);
        assert_eq!(shown, ["0.1", "1", "1000", "10⁴", "10⁷", "12345"]);
    }

    #[test]
    fn constant_cost_is_a_horizontal_line() {
        let points = vec![(10.0, 10.0), (1000.0, 10.0)];
        let panel = Panel { x_label: "keys", series: vec![Series { name: "put", points }] };
        let svg = draw(&[Row { unit: "us", panels: vec![panel] }]);
        let (top, bottom) = (GAP.1, GAP.1 + PANEL.1);
        assert!(svg.contains(&format!("M60.0 {bottom:.1}L240.0 {bottom:.1}")), "{svg}");
        assert!(svg.contains(&format!("V{bottom:.0}")) && top < bottom);
    }
}
