//! Renders a timeline with one column per client or watch.
//!
//! A violation is explained by two conflicting facts, A and B. Their rows carry that letter:
//!
//! ```text
//!   time us | client 1            | client 2
//! A      20 | '- wrote revision 2 |
//! B      30 |                     | get "a"
//! ```

use std::fmt;

use crate::history::Micros;

/// One line of the table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Row {
    pub(super) at: Micros,
    /// An index into `Table::columns`.
    pub(super) column: usize,
    pub(super) text: String,
    /// The letter of the fact that it belongs to.
    pub(super) mark: Option<char>,
}

/// The rows, with the names of the columns.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Table {
    pub(super) columns: Vec<String>,
    pub(super) rows: Vec<Row>,
    /// A note about omitted operations, or empty.
    pub(super) footer: String,
}

const MAX_CELL_CHARS: usize = 64;

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cells: Vec<String> = self.rows.iter().map(|row| truncate_cell(&row.text)).collect();
        let width = |column: usize| {
            let own = self.rows.iter().zip(&cells).filter(|(row, _)| row.column == column);
            let widest = own.map(|(_, cell)| cell.chars().count()).max().unwrap_or(0);
            widest.max(self.columns[column].chars().count())
        };
        let widths: Vec<usize> = (0..self.columns.len()).map(width).collect();
        let digits = self.rows.iter().map(|row| row.at.0.to_string().len()).max().unwrap_or(0);
        let time = digits.max("time us".len());
        write!(f, "  {:>time$}", "time us")?;
        let names: Vec<&str> = self.columns.iter().map(String::as_str).collect();
        line(f, &names, &widths)?;
        for (row, cell) in self.rows.iter().zip(&cells) {
            write!(f, "{} {:>time$}", row.mark.unwrap_or(' '), row.at.0)?;
            let mut texts = vec![""; self.columns.len()];
            texts[row.column] = cell;
            line(f, &texts, &widths)?;
        }
        if !self.footer.is_empty() {
            writeln!(f, "({})", self.footer)?;
        }
        Ok(())
    }
}

/// Writes one line, omitting trailing empty cells.
fn line(f: &mut fmt::Formatter<'_>, texts: &[&str], widths: &[usize]) -> fmt::Result {
    let last = texts.iter().rposition(|text| !text.is_empty()).unwrap_or(0);
    for (index, (text, width)) in texts.iter().zip(widths).enumerate().take(last + 1) {
        if index < last {
            write!(f, " | {text:<width$}")?;
        } else {
            write!(f, " | {text}")?;
        }
    }
    writeln!(f)
}

fn truncate_cell(text: &str) -> String {
    if text.chars().count() <= MAX_CELL_CHARS {
        return text.to_owned();
    }
    let mut short: String = text.chars().take(MAX_CELL_CHARS - 3).collect();
    short.push_str("...");
    short
}
