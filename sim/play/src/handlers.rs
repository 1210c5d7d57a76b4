//! The source of the functions that handle each message, for the page to display.
//!
//! This module belongs to the page builder, because the WebAssembly module is compiled from the
//! copy with planted bugs. `web/rules.js` states each rule in words.

use std::collections::BTreeMap;

use serde::Serialize;

#[derive(Clone, Copy)]
struct File {
    path: &'static str,
    text: &'static str,
}

macro_rules! file_at {
    ($path:literal) => {
        File { path: $path, text: include_str!(concat!("../../../", $path)) }
    };
}

const COMMIT: File = file_at!("core/raft/src/node/commit.rs");
const ELECTION: File = file_at!("core/raft/src/node/election.rs");
const LOG: File = file_at!("core/raft/src/log.rs");
const NODE: File = file_at!("core/raft/src/node.rs");
const PRE_VOTE: File = file_at!("core/raft/src/node/pre_vote.rs");
const READ_INDEX: File = file_at!("core/raft/src/node/read_index.rs");
const RECEIVER: File = file_at!("core/raft/src/snapshot/receiver.rs");
const REPLICATION: File = file_at!("core/raft/src/node/replication.rs");
const SENDER: File = file_at!("core/raft/src/snapshot/sender.rs");
const STEP: File = file_at!("core/raft/src/raft/step.rs");
const TRANSFER: File = file_at!("core/raft/src/extensions/transfer.rs");
const FORWARDS: File = file_at!("core/src/member/forwards.rs");
const LEASE: File = file_at!("core/src/member/lease.rs");
const READS: File = file_at!("core/src/member/reads.rs");

/// The functions behind each rule: the two rules for terms, then each message by its trace name.
const HANDLERS: &[(&str, &[(File, &str)])] = &[
    ("higher-term", &[(NODE, "observe_term"), (NODE, "advance_term")]),
    ("stale-term", &[(STEP, "reject_stale")]),
    ("PreVote", &[(PRE_VOTE, "handle_pre_vote")]),
    ("PreVoteResponse", &[(PRE_VOTE, "handle_pre_vote_response"), (PRE_VOTE, "count_pre_vote")]),
    ("RequestVote", &[(ELECTION, "handle_request_vote"), (ELECTION, "grant_vote")]),
    (
        "RequestVoteResponse",
        &[(ELECTION, "handle_request_vote_response"), (ELECTION, "count_vote")],
    ),
    (
        "AppendEntries",
        &[
            (REPLICATION, "handle_append_entries"),
            (REPLICATION, "check_consistency"),
            (LOG, "truncate_conflicts"),
        ],
    ),
    ("AppendAccepted", &[(REPLICATION, "handle_append_accepted"), (COMMIT, "maybe_commit")]),
    ("AppendRejected", &[(REPLICATION, "handle_append_rejected")]),
    ("Heartbeat", &[(REPLICATION, "handle_heartbeat"), (ELECTION, "recognize_leader")]),
    ("HeartbeatResponse", &[(REPLICATION, "handle_heartbeat_response")]),
    ("ReadIndex", &[(READ_INDEX, "handle_read_index"), (READ_INDEX, "advance_read_round")]),
    ("InstallSnapshot", &[(RECEIVER, "handle_install_snapshot")]),
    ("SnapshotAck", &[(SENDER, "handle_snapshot_ack")]),
    ("SnapshotRejected", &[(SENDER, "handle_snapshot_rejected")]),
    ("RecoveryRequest", &[(SENDER, "handle_recovery_request")]),
    ("RecoveryChunk", &[(RECEIVER, "handle_recovery_chunk")]),
    ("RecoveryAck", &[(SENDER, "handle_recovery_ack")]),
    ("TimeoutNow", &[(TRANSFER, "handle_timeout_now")]),
    // The member handles these without passing them to Raft.
    ("ReadIndexResponse", &[(READS, "confirmed")]),
    ("Forward", &[(FORWARDS, "on_forward")]),
    ("Returned", &[(FORWARDS, "on_returned")]),
    ("LeaseRequests", &[(LEASE, "on_lease_requests")]),
    ("LeaseResponses", &[(LEASE, "on_lease_responses")]),
];

/// A function with its doc comment.
#[derive(Debug, Serialize)]
pub(crate) struct Excerpt {
    name: &'static str,
    path: &'static str,
    /// The number of the first line, starting at 1.
    line: usize,
    code: String,
}

/// Returns the source of every rule, or an error that names a missing function.
pub(crate) fn excerpts() -> Result<BTreeMap<&'static str, Vec<Excerpt>>, String> {
    let find = |&(file, name): &(File, &'static str)| {
        extract(file, name).ok_or_else(|| {
            format!("{} must define `fn {name}` exactly once; update {}", file.path, file!())
        })
    };
    HANDLERS
        .iter()
        .map(|(rule, functions)| Ok((*rule, functions.iter().map(find).collect::<Result<_, _>>()?)))
        .collect()
}

/// Relies on rustfmt's layout: a function's closing brace is indented like its signature.
fn extract(file: File, name: &'static str) -> Option<Excerpt> {
    let lines: Vec<&str> = file.text.lines().collect();
    let is_preamble = |line: &str| line.trim_start().starts_with(['/', '#']);
    let signatures = [format!("fn {name}("), format!("fn {name}<")];
    let mut matches = lines.iter().enumerate().filter(|(_, line)| {
        !is_preamble(line) && signatures.iter().any(|signature| line.contains(signature))
    });
    let (Some((start, signature)), None) = (matches.next(), matches.next()) else { return None };
    let indent = signature.strip_suffix(signature.trim_start())?;
    let first = start - lines[..start].iter().rev().take_while(|line| is_preamble(line)).count();
    let length = lines[start..].iter().position(|line| line.strip_prefix(indent) == Some("}"))?;
    let code = lines[first..=start + length].iter();
    let code: Vec<_> = code.map(|line| line.strip_prefix(indent).unwrap_or(line)).collect();
    Some(Excerpt { name, path: file.path, line: first + 1, code: code.join("\n") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extracts_exactly_the_named_function() {
        let text = "impl A {\n  /// Unlike fn gone().\n  fn one() {\n    {\n    }\n  }\n\n  \
                    fn one_more() {\n  }\n}\nfn twice() {\n}\nfn twice<T>() {\n}\n";
        let file = File { path: "a.rs", text };
        let found = extract(file, "one").unwrap();
        assert_eq!(
            (found.line, &*found.code),
            (2, "/// Unlike fn gone().\nfn one() {\n  {\n  }\n}")
        );
        assert!(extract(file, "gone").is_none());
        assert!(extract(file, "twice").is_none());
    }

    #[test]
    fn every_message_has_a_handler() {
        let files = [file_at!("core/raft/src/display.rs"), file_at!("core/src/raft/custom.rs")];
        let arms = files.iter().flat_map(|file| file.text.lines()).filter_map(|line| {
            line.trim_start().strip_prefix("Self::")?.strip_suffix("\",")?.split_once(" => \"")
        });
        let mut rules: Vec<_> =
            arms.map(|(_, kind)| kind).filter(|kind| *kind != "Custom").collect();
        rules.extend(["higher-term", "stale-term"]);
        rules.sort_unstable();
        assert_eq!(excerpts().unwrap().into_keys().collect::<Vec<_>>(), rules);
    }
}
