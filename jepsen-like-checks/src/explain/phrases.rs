//! Formats requests and responses briefly enough for a table cell.

use crate::history::{
    Compare, Comparison, EventKind, KeyValue, Outcome, Request, Response, Target, TxnOperation,
    TxnRequest, TxnResult, Watch, WatchEnd, WatchEvent, WatchMessage, changed,
};

/// Formats a request: `put "a" = "x"`.
pub(super) fn format_request(request: &Request) -> String {
    match request {
        Request::Put(put) => {
            let lease = put.lease.map_or(String::new(), |lease| format!(" with lease {lease}"));
            match put.ignore_value {
                true => format!("put {} with ignore_value{lease}", put.key),
                false => format!("put {} = {}{lease}", put.key, put.value),
            }
        }
        Request::Range(range) => {
            let what = if range.count_only { "count" } else { "get" };
            let at = range.revision.map_or(String::new(), |at| format!(" at {}", at.0));
            let stale = if range.serializable { ", serializable" } else { "" };
            format!("{what} {}{at}{stale}", range.keys())
        }
        Request::DeleteRange(delete) => format!("delete {}", delete.keys()),
        Request::Txn(txn) => format_txn(txn),
        Request::Compact(compact) => format!("compact {}", compact.revision.0),
        Request::LeaseGrant(grant) => match grant.lease {
            Some(lease) => format!("grant lease {lease}, TTL {} s", grant.ttl),
            None => format!("grant a lease, TTL {} s", grant.ttl),
        },
        Request::LeaseRevoke(revoke) => format!("revoke lease {}", revoke.lease),
        Request::LeaseKeepAlive(keep) => format!("renew lease {}", keep.lease),
        Request::LeaseTimeToLive(left) => format!("get TTL of lease {}", left.lease),
        Request::LeaseLeases(_) => "list leases".to_owned(),
    }
}

/// Formats a transaction: `if "a" has version = 0 then put "a" = "x" else get "a"`.
fn format_txn(txn: &TxnRequest) -> String {
    let list = |branch: &[TxnOperation]| {
        let all: Vec<String> = branch.iter().map(format_txn_operation).collect();
        if all.is_empty() { "nothing".to_owned() } else { all.join(", ") }
    };
    let then = list(&txn.success);
    if txn.compare.is_empty() {
        return format!("txn: {then}");
    }
    let compares: Vec<String> = txn.compare.iter().map(format_compare).collect();
    format!("if {} then {then} else {}", compares.join(" and "), list(&txn.failure))
}

fn format_txn_operation(operation: &TxnOperation) -> String {
    match operation {
        TxnOperation::Put(put) => format_request(&Request::Put(put.clone())),
        TxnOperation::Range(range) => format_request(&Request::Range(range.clone())),
        TxnOperation::DeleteRange(delete) => format_request(&Request::DeleteRange(delete.clone())),
        TxnOperation::Txn(txn) => format!("({})", format_txn(txn)),
    }
}

fn format_compare(compare: &Compare) -> String {
    let (what, given) = match &compare.target {
        Target::Version(version) => ("version", version.to_string()),
        Target::CreateRevision(revision) => ("create_revision", revision.0.to_string()),
        Target::ModRevision(revision) => ("mod_revision", revision.0.to_string()),
        Target::Value(value) => ("value", value.to_string()),
        Target::Lease(lease) => ("lease", lease.to_string()),
    };
    let sign = match compare.result {
        Comparison::Equal => "=",
        Comparison::NotEqual => "!=",
        Comparison::Greater => ">",
        Comparison::Less => "<",
    };
    format!("{} has {what} {sign} {given}", compare.keys())
}

/// Formats an outcome: `wrote revision 2`.
#[must_use]
pub fn format_outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Ok { response, .. } => format_response(response),
        Outcome::Rejected { rejection, .. } => format!("rejected: {}", rejection.message),
        Outcome::Unknown { why } => format!("outcome unknown ({why})"),
    }
}

fn format_response(response: &Response) -> String {
    let at = response.revision().0;
    match response {
        Response::Put(_) => format!("wrote revision {at}"),
        Response::Range(range) if range.kvs.is_empty() && range.count > 0 => {
            format!("{} keys, at revision {at}", range.count)
        }
        Response::Range(range) => format!("{}, at revision {at}", pairs(&range.kvs)),
        Response::DeleteRange(delete) if delete.deleted > 0 => {
            format!("deleted {}, wrote revision {at}", delete.deleted)
        }
        Response::DeleteRange(_) => format!("deleted nothing, at revision {at}"),
        Response::Txn(txn) => {
            let branch = if txn.succeeded { "success branch" } else { "failure branch" };
            let made = if changed(&txn.responses) { "wrote" } else { "at" };
            format!("{branch}{}, {made} revision {at}", format_txn_reads(&txn.responses))
        }
        Response::Compact(_) | Response::LeaseRevoke(_) => format!("done, at revision {at}"),
        Response::LeaseGrant(grant) => {
            format!("lease {}, TTL {} s, at revision {at}", grant.lease, grant.ttl)
        }
        Response::LeaseKeepAlive(renewal) if renewal.ttl > 0 => {
            format!("renewed, TTL {} s", renewal.ttl)
        }
        Response::LeaseKeepAlive(_) => "lease not found".to_owned(),
        Response::LeaseTimeToLive(left) if left.is_gone() => "lease not found".to_owned(),
        Response::LeaseTimeToLive(left) => format!("{} s left", left.ttl),
        Response::LeaseLeases(leases) => format!("{} leases", leases.leases.len()),
    }
}

fn format_txn_reads(responses: &[TxnResult]) -> String {
    let seen = responses.iter().filter_map(|response| match response {
        TxnResult::Range(range) => Some(pairs(&range.kvs)),
        TxnResult::Put(_) | TxnResult::DeleteRange(_) | TxnResult::Txn(_) => None,
    });
    seen.map(|seen| format!(", read {seen}")).collect()
}

/// Formats key-values with their mod revisions: `"a" = "x" (2)`.
pub(super) fn pairs(kvs: &[KeyValue]) -> String {
    if kvs.is_empty() {
        return "nothing".to_owned();
    }
    let kv = |kv: &KeyValue| format!("{} = {} ({})", kv.key, kv.value, kv.mod_revision.0);
    kvs.iter().map(kv).collect::<Vec<_>>().join(", ")
}

pub(super) fn format_watch(watch: &Watch) -> String {
    watch.request.to_string()
}

/// Formats a watch response, with each event's revision: `2: put "a" = "x", 4: delete "a"`.
pub(super) fn format_message(message: &WatchMessage) -> String {
    let header = message.revision.0;
    if message.canceled {
        return match message.compact_revision {
            Some(compacted) => format!("canceled: compacted at {}", compacted.0),
            None => "canceled".to_owned(),
        };
    }
    if message.created {
        return format!("created, at revision {header}");
    }
    if message.events.is_empty() {
        return format!("progress: revision {header}");
    }
    let part = if message.fragment { " (fragment)" } else { "" };
    let events = message.events.iter().map(format_event).collect::<Vec<_>>().join(", ");
    format!("{events}{part}")
}

fn format_event(event: &WatchEvent) -> String {
    let WatchEvent { kind, kv, .. } = event;
    match kind {
        EventKind::Put => format!("{}: put {} = {}", kv.mod_revision.0, kv.key, kv.value),
        EventKind::Delete => format!("{}: delete {}", kv.mod_revision.0, kv.key),
    }
}

/// Describes how a watch ended, if no response shows it.
pub(super) fn format_watch_end(end: &WatchEnd) -> Option<String> {
    match end {
        WatchEnd::Running | WatchEnd::Canceled { .. } => None,
        WatchEnd::Dropped { .. } => Some("dropped by the client".to_owned()),
        WatchEnd::Broken { why, .. } => Some(format!("stream failed ({why})")),
    }
}
