//! Output formats and tables, for `ctl` and `utl`.

/// An output format, selected by `--write-out`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    /// Plain lines.
    Simple,
    /// One line of Go's JSON.
    Json,
    /// `"Name" : value` per line.
    Fields,
    /// An ASCII table.
    Table,
    /// The binary protobuf encoding.
    Protobuf,
}

impl Format {
    /// Returns the name used in flags and error messages.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Simple => "simple",
            Self::Json => "json",
            Self::Fields => "fields",
            Self::Table => "table",
            Self::Protobuf => "protobuf",
        }
    }

    /// Looks up a format by name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let all = [Self::Simple, Self::Json, Self::Fields, Self::Table, Self::Protobuf];
        all.into_iter().find(|format| format.name() == name)
    }
}

/// Cells wrap at whitespace to this width. Longer words are not split.
const WRAP_WIDTH: usize = 30;

/// Renders an ASCII table.
pub(crate) fn render_table<const N: usize>(
    titles: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> Vec<u8> {
    let titles = titles.map(wrap);
    let rows: Vec<[Vec<String>; N]> = rows.map(|row| row.map(|cell| wrap(&cell))).collect();
    let mut widths = [0; N];
    for row in std::iter::once(&titles).chain(&rows) {
        for (width, lines) in widths.iter_mut().zip(row) {
            let longest = lines.iter().map(|line| line.chars().count()).max().unwrap_or(0);
            *width = longest.max(*width);
        }
    }
    let rule = widths.map(|width| "-".repeat(width + 2)).join("+");
    let rule = format!("+{rule}+\n");
    let mut text = rule.clone();
    push_row(&mut text, &titles, &widths, |line, width| format!("{line:^width$}"));
    text.push_str(&rule);
    for row in &rows {
        push_row(&mut text, row, &widths, |line, width| format!("{line:>width$}"));
    }
    if !rows.is_empty() {
        text.push_str(&rule);
    }
    text.into_bytes()
}

fn push_row<const N: usize>(
    text: &mut String,
    row: &[Vec<String>; N],
    widths: &[usize; N],
    align: impl Fn(&str, usize) -> String,
) {
    let height = row.iter().map(Vec::len).max().unwrap_or(0);
    for line in 0..height {
        for (lines, width) in row.iter().zip(widths) {
            let line = lines.get(line).map_or("", String::as_str);
            text.push_str(&format!("| {} ", align(line, *width)));
        }
        text.push_str("|\n");
    }
}

fn wrap(cell: &str) -> Vec<String> {
    if cell.chars().count() <= WRAP_WIDTH {
        return vec![cell.to_owned()];
    }
    let mut lines: Vec<String> = Vec::new();
    for word in cell.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= WRAP_WIDTH => {
                line.push(' ');
                line.push_str(word);
            }
            Some(_) | None => lines.push(word.to_owned()),
        }
    }
    lines
}
