//! Names the parts of a history on which a valid result says nothing.

use quorate_checks::Report;
use quorate_checks::history::{History, Outcome, Request};

/// Lists what all checkers together have left unchecked.
pub(crate) fn after_all(history: &History, report: &Report) -> Vec<String> {
    let (mut transactions, mut queries) = (0, 0);
    for operation in history.operations() {
        let is_rejected = matches!(operation.outcome, Outcome::Rejected { .. });
        transactions += usize::from(is_rejected && matches!(operation.request, Request::Txn(_)));
        let is_query =
            matches!(operation.request, Request::LeaseTimeToLive(_) | Request::LeaseLeases(_));
        queries += usize::from(is_query && operation.response().is_some());
    }
    let leases = if history.healthy().is_empty() { report.leases.leases } else { 0 };
    let has_watches = !history.watches().is_empty();
    let revisions = if has_watches { report.watches.revisions_unknown } else { 0 };
    counted([
        ("rejected transactions", transactions),
        ("the keys, granted TTLs and lists in queries of leases", queries),
        ("late expiry of leases, without a `healthy` span", leases),
        ("missing events of revisions whose changes are not fully known", revisions),
    ])
}

/// Lists what the Wing-Gong-Lowe search does not read.
pub(crate) fn after_wgl(history: &History) -> Vec<String> {
    let operations = history.operations().iter();
    let grants = operations.filter(|it| matches!(it.request, Request::LeaseGrant(_))).count();
    counted([
        ("watches", history.watches().len()),
        ("the expiry times of leases", grants),
        ("locks", history.locks().len()),
    ])
}

fn counted(parts: impl IntoIterator<Item = (&'static str, usize)>) -> Vec<String> {
    let present = parts.into_iter().filter(|(_, count)| *count > 0);
    present.map(|(what, count)| format!("not checked: {what} ({count})")).collect()
}
