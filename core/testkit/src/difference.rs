//! Finds the first field in which two values differ, from their `Debug` text.

use std::fmt;

use crate::narration::brief;

/// The maximum number of bytes that are shown of one value.
const WIDTH: usize = 120;
/// Lists and tuples of up to this many bytes are clearer as a whole.
const SHORT: usize = 32;

/// The innermost part in which two values first differ.
#[derive(Debug)]
pub struct Difference {
    /// Its position, such as `kvs[2].version`. Empty if the values differ as a whole.
    pub path: String,
    pub actual: String,
    pub expected: String,
}

impl Difference {
    /// Compares two values that were formatted with `{:?}`.
    #[must_use]
    pub fn of(actual: &str, expected: &str) -> Self {
        let (mut path, mut values) = (String::new(), [actual, expected]);
        while let Some((step, parts)) = descend(values) {
            path += &step;
            values = parts;
        }
        let common = values[0].bytes().zip(values[1].bytes()).take_while(|(a, b)| a == b).count();
        let [actual, expected] = values.map(|text| match split(text) {
            Some(_) => excerpt(&brief(&format_args!("{text}")), 0),
            None => excerpt(text, common),
        });
        Self { path: path.trim_start_matches('.').to_owned(), actual, expected }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, actual, expected } = self;
        match path.as_str() {
            "" => write!(f, "found {actual}; expected {expected}"),
            _ => write!(f, "{path} is {actual}; expected {expected}"),
        }
    }
}

/// Returns the first items that differ in two values of the same shape, and the path to them.
fn descend(values: [&str; 2]) -> Option<(String, [&str; 2])> {
    // A checker may compare an optional value with a plain one.
    let inner = values.map(|text| {
        let rest = text.strip_prefix("Some(").or_else(|| text.strip_prefix("Ok("));
        rest.and_then(|rest| rest.strip_suffix(')')).filter(|it| *it != "()").unwrap_or(text)
    });
    if inner != values && inner[0] != inner[1] {
        return Some((String::new(), inner));
    }
    let ((name, actual), (other_name, expected)) = (split(values[0])?, split(values[1])?);
    if name != other_name || values.iter().all(|it| it.len() <= SHORT && !it.contains(": ")) {
        return None;
    }
    let count = actual.len().max(expected.len());
    let index = (0..count).find(|index| actual.get(*index) != expected.get(*index))?;
    let items = [actual, expected].map(|items| items.get(index).copied().unwrap_or("nothing"));
    Some(match items.map(field) {
        [Some((key, actual)), Some((other_key, expected))] if key == other_key => {
            let step = if name.is_empty() { format!("[{key}]") } else { format!(".{key}") };
            (step, [actual, expected])
        }
        // A newtype, or a variant with one value.
        _ if count == 1 && !name.is_empty() => (String::new(), items),
        _ => (format!("[{index}]"), items),
    })
}

/// Splits `Name { a: 1, b: 2 }`, `Name(1, 2)` or `[1, 2]` into its name and its items.
fn split(text: &str) -> Option<(&str, Vec<&str>)> {
    let (name, mut rest) = text.strip_suffix([')', ']', '}'])?.split_once(['(', '[', '{'])?;
    let mut items = Vec::new();
    while let Some((item, after)) = split_outside(rest, ", ") {
        items.push(item.trim());
        rest = after;
    }
    items.extend(Some(rest.trim()).filter(|last| !last.is_empty()));
    Some((name, items))
}

fn field(item: &str) -> Option<(&str, &str)> {
    split_outside(item, ": ")
}

/// Splits at the first `separator` outside all brackets and strings.
fn split_outside<'a>(text: &'a str, separator: &str) -> Option<(&'a str, &'a str)> {
    let (mut depth, mut is_quoted, mut letters) = (0, false, text.char_indices());
    while let Some((at, letter)) = letters.next() {
        match letter {
            '\\' => _ = letters.next(),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            _ if depth == 0 && text[at..].starts_with(separator) => {
                return Some((&text[..at], &text[at + separator.len()..]));
            }
            _ => {}
        }
    }
    None
}

/// Returns the part of a long text around the byte offset `difference`.
fn excerpt(text: &str, difference: usize) -> String {
    let start = difference.saturating_sub(WIDTH / 2).min(text.len().saturating_sub(WIDTH));
    let [start, end] = [start, start + WIDTH].map(|at| text.ceil_char_boundary(at));
    let dots = |is_cut| if is_cut { "..." } else { "" };
    format!("{}{}{}", dots(start > 0), &text[start..end], dots(end < text.len()))
}
