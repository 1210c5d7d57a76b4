//! Formats values for verdicts and events, which must fit on a few lines and name members as the trace does.

use std::fmt::Debug;

use quorate_core::quorum::Configuration;
use quorate_core::raft::Envelope;
use quorate_core::types::NodeId;

/// The maximum bytes of one value in a verdict.
const WIDTH: usize = 140;

/// Lists members, as in `n1, n3`.
pub(crate) fn members(ids: impl IntoIterator<Item = NodeId>) -> String {
    let names: Vec<String> = ids.into_iter().map(|id| format!("n{id}")).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

/// Lists the voters of a configuration.
pub(crate) fn voters(configuration: &Configuration) -> String {
    let [new, old] =
        [&configuration.voters, &configuration.outgoing].map(|it| members(it.iter().copied()));
    if configuration.is_joint() {
        format!("voters {new} (joint with {old})")
    } else {
        format!("voters {new}")
    }
}

/// Describes a message, with its sender, recipient and term.
pub(crate) fn sends(envelope: &Envelope) -> String {
    let Envelope { from, to, term, message } = envelope;
    format!("n{from} sends \"{message}\" to n{to} in term {term}")
}

/// Shows the start of a value, without its unset fields.
pub(crate) fn brief(value: &dyn Debug) -> String {
    excerpt(&compact(value), 0)
}

/// Shows `<actual>; expected <expected>`, narrowed to the first field that differs.
#[cfg(not(target_family = "wasm"))]
pub(crate) fn contrast(actual: &dyn Debug, expected: &dyn Debug) -> String {
    use quorate_testkit::difference::Difference;

    let Difference { path, actual, expected } =
        Difference::of(&format!("{actual:?}"), &format!("{expected:?}"));
    if path.is_empty() {
        format!("{actual}; expected {expected}")
    } else {
        format!("{{{path}: {actual}}}; expected {{{path}: {expected}}}")
    }
}

/// The playground cannot link the testkit, so it cuts long values around their first difference.
#[cfg(target_family = "wasm")]
pub(crate) fn contrast(actual: &dyn Debug, expected: &dyn Debug) -> String {
    /// The bytes that are shown before the difference.
    const CONTEXT: usize = 70;

    let (actual, expected) = (compact(actual), compact(expected));
    let common = actual.bytes().zip(expected.bytes()).take_while(|(a, b)| a == b).count();
    let is_short = actual.len().max(expected.len()) <= WIDTH;
    let start = if is_short { 0 } else { common.saturating_sub(CONTEXT) };
    format!("{}; expected {}", excerpt(&actual, start), excerpt(&expected, start))
}

fn excerpt(text: &str, start: usize) -> String {
    let (start, end) = (text.floor_char_boundary(start), text.floor_char_boundary(start + WIDTH));
    let dots = |is_cut| if is_cut { "..." } else { "" };
    format!("{}{}{}", dots(start > 0), &text[start..end], dots(end < text.len()))
}

/// Prints a value on one line, without unset fields, struct names, `Some` and `Ok`.
pub fn compact(value: &dyn Debug) -> String {
    const UNSET: [&str; 6] = ["0", "false", "None", "[]", "\"\"", "b\"\""];
    let (mut text, mut closers, mut separator) = (String::new(), Vec::new(), "");
    for line in format!("{value:#?}").lines().map(|line| line.trim().trim_end_matches(',')) {
        if matches!(line, ")" | "]" | "}") {
            text.extend(closers.pop());
            separator = ", ";
            continue;
        }
        let (field, value) = line.split_at(line.find(": ").map_or(0, |colon| colon + 2));
        let (shown, closer) = match value {
            _ if !field.is_empty() && UNSET.contains(&value) => continue,
            "Some(" | "Ok(" => ("", Some("")),
            _ if value.ends_with('{') => ("{", Some("}")),
            _ if value.ends_with('(') => (value, Some(")")),
            _ if value.ends_with('[') => (value, Some("]")),
            _ => (
                value.strip_prefix("b\"").and_then(|it| it.strip_suffix('"')).unwrap_or(value),
                None,
            ),
        };
        text.extend([separator, field, shown]);
        separator = if closer.is_some() { "" } else { ", " };
        closers.extend(closer);
    }
    text
}

#[cfg(test)]
mod tests {
    use quorate_core::api::mvccpb::KeyValue;

    use super::*;

    fn key(version: i64) -> KeyValue {
        KeyValue { key: "k1".into(), version, ..KeyValue::default() }
    }

    #[test]
    fn unset_fields_and_wrappers_are_omitted() {
        assert_eq!(brief(&Some([key(2), key(0)])), "[{key: k1, version: 2}, {key: k1}]");
    }

    #[test]
    fn a_contrast_names_the_first_field_that_differs() {
        let expected = vec![key(1); 100];
        let mut actual = expected.clone();
        actual[50] = key(7);
        assert_eq!(contrast(&actual, &expected), "{[50].version: 7}; expected {[50].version: 1}");
    }
}
