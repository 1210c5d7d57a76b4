//! Replaces the numbers of a history with the names that a plan, a trace and a page use.
//!
//! A history numbers each session of a client, and each attempt of a watch:
//!
//! ```text
//!   client 200001   a session of client 2                  c2
//!   client 800002   the same, if client 8 takes locks      lock client 1
//!   watch 70001     an attempt of the plan's operation 7   watch #7
//! ```

use quorate_timeline::numbers;

use crate::plan::{Plan, Request, Settings};
use crate::workloads::client_count_of;
use crate::workloads::clients::driver::SESSIONS_PER_CLIENT;
use crate::workloads::clients::watcher::WATCHES_PER_OP;

/// After these words, as in `lock client 4`, a number does not come from a history.
const OTHER_NUMBERINGS: [&str; 2] = ["lock ", "unknown "];

/// Replaces each session and watch number in `text` with its name in the plan.
pub(crate) fn with_names(text: &str, plan: &Plan) -> String {
    let text = replace_numbers(text, "client ", |session| client_name(session, &plan.settings));
    replace_numbers(&text, "watch ", watch_name)
}

/// Returns the plan's line for each watch that a text with those names mentions.
pub(crate) fn watches(text: &str, plan: &Plan) -> Vec<String> {
    let mentioned: Vec<u64> = numbers(text, "watch #").collect();
    let mut lines = Vec::new();
    for op in &plan.ops {
        if matches!(op.request, Request::Watch(_)) && mentioned.contains(&op.number.into()) {
            lines.push(format!("#{} of c{}: {}", op.number, op.client, op.request));
        }
    }
    lines
}

fn client_name(session: u64, settings: &Settings) -> String {
    let client = session / SESSIONS_PER_CLIENT;
    let first_lock_client = client_count_of(settings) as u64;
    let lock_clients = first_lock_client..first_lock_client + settings.lock_clients;
    if lock_clients.contains(&client) {
        format!("lock client {}", client - first_lock_client)
    } else {
        format!("c{client}")
    }
}

fn watch_name(watch: u64) -> String {
    let op = watch / WATCHES_PER_OP;
    // Operations are numbered from 1, so a smaller number belongs to none of them.
    if op == 0 { format!("watch {watch}") } else { format!("watch #{op}") }
}

/// Replaces each `label` that a number follows, and that number, with the number's name.
fn replace_numbers(text: &str, label: &str, name_of: impl Fn(u64) -> String) -> String {
    let mut output = String::new();
    let mut unread = text;
    while let Some((before, after_label)) = unread.split_once(label) {
        let (digits, after) = split_digits(after_label);
        output.push_str(before);
        unread = after;

        let original = format!("{label}{digits}");
        let is_other_numbering = OTHER_NUMBERINGS.iter().any(|word| before.ends_with(word));
        let name = match digits.parse() {
            Ok(number) if !is_other_numbering => name_of(number),
            Ok(_) | Err(_) => original.clone(),
        };
        if ends_table_cell(after) {
            // Padding keeps the columns aligned.
            output.push_str(&format!("{name:width$}", width = original.len()));
        } else {
            output.push_str(&name);
        }
    }
    output.push_str(unread);
    output
}

/// Splits a text after its leading digits.
fn split_digits(text: &str) -> (&str, &str) {
    let count = text.bytes().take_while(u8::is_ascii_digit).count();
    text.split_at(count)
}

/// Whether a text starts with the padding or the border of a table's cell.
fn ends_table_cell(text: &str) -> bool {
    text.starts_with("  ") || text.starts_with(" |")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_and_watches_get_the_names_of_the_plan() {
        let plan = "quorate plan 4\nmembers 1\nclients 3\nlock-clients 2\n".parse().unwrap();
        for (text, expected) in [
            ("client 800002: put", "lock client 1: put"),
            ("unknown watch 9223372036854775807", "unknown watch 9223372036854775807"),
            ("(client 200001: put) and client 2 sent", "(c2: put) and c0 sent"),
            ("| client 100001 | client 1", "| c1            | c0"),
            ("watch 70002 of a client that reads", "watch #7 of a client that reads"),
            ("lock client 4 reused watch 3", "lock client 4 reused watch 3"),
        ] {
            assert_eq!(with_names(text, &plan), expected);
        }
    }
}
