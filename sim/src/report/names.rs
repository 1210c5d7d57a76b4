//! Replaces the numbers of a history with the names that a plan, a trace and a page use.
//!
//! A history numbers each session of a client, and each attempt of a watch.

use quorate_timeline::numbers;

use crate::plan::{Plan, Request};
use crate::workloads::client_count_of;
use crate::workloads::clients::driver::SESSIONS_PER_CLIENT;
use crate::workloads::clients::watcher::WATCHES_PER_OP;

/// Turns `client 200001` into `c2` or `lock client 0`, and `watch 70001` into `watch #7`.
pub fn with_names(text: &str, plan: &Plan) -> String {
    let first_lock_client = client_count_of(&plan.settings) as u64;
    let lock_clients = first_lock_client..first_lock_client + plan.settings.lock_clients;
    let text = rename(text, "client ", |session| match session / SESSIONS_PER_CLIENT {
        client if lock_clients.contains(&client) => {
            format!("lock client {}", client - first_lock_client)
        }
        client => format!("c{client}"),
    });
    rename(&text, "watch ", |watch| match watch / WATCHES_PER_OP {
        0 => format!("watch {watch}"),
        op => format!("watch #{op}"),
    })
}

/// Returns the plan's line for each watch that a text with those names mentions.
pub fn watches(text: &str, plan: &Plan) -> Vec<String> {
    let named = Vec::from_iter(numbers(text, "watch #"));
    let watches = plan.ops.iter().filter(|op| matches!(op.request, Request::Watch(_)));
    let watches = watches.filter(|op| named.contains(&op.number.into()));
    watches.map(|op| format!("#{} of c{}: {}", op.number, op.client, op.request)).collect()
}

fn rename(text: &str, prefix: &str, name: impl Fn(u64) -> String) -> String {
    let mut parts = text.split(prefix);
    let mut renamed = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|it: char| it.is_ascii_digit());
        let digits = &part[..part.len() - rest.len()];
        // These are not the numbers of a history.
        let is_named = renamed.ends_with("lock ") || renamed.ends_with("unknown ");
        match digits.parse().ok().filter(|_| !is_named).map(&name) {
            // In a table, the columns stay aligned.
            Some(name) if rest.starts_with("  ") || rest.starts_with(" |") => {
                renamed += &format!("{name:0$}{rest}", prefix.len() + digits.len());
            }
            Some(name) => renamed.extend([&name, rest]),
            None => renamed.extend([prefix, part]),
        }
    }
    renamed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_and_watches_get_the_names_of_the_plan() {
        let plan = "quorate plan 3\nmembers 1\nclients 3\nlock-clients 2\n".parse().unwrap();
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
