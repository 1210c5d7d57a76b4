//! Script commands for transactions, compaction and key history.
//!
//! ```text
//!   txn n1 if mod(a)=3 value(b)!=x then put(a)=2 get(a) del(b..d) else [ then put(c)=1 ] get(a@2)
//! ```

use bytes::Bytes;
use quorate_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::response_op::Response as OpResponse;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
    ResponseHeader, TxnRequest, TxnResponse,
};
use quorate_core::api::wire::command::Action;
use quorate_core::api::{KeyRange, RequestError};
use quorate_core::member::Input;
use quorate_core::request::Request;
use quorate_core::store::{HashStep, Record, Written};
use quorate_core::types::RequestId;
use quorate_testkit::single_member::propose;
use quorate_testkit::store::harness::all_events;

use super::{Node, format_kv};
use crate::script::{Words, number};

impl Node {
    /// Runs a transaction, compaction or history command.
    pub(crate) fn run_history(&mut self, verb: &str, words: &mut Words<'_>) -> Result<(), String> {
        match verb {
            "txn" => {
                let txn = txn(words)?;
                self.submit(|id| propose(id, Action::Txn(txn)));
            }
            "compact" => {
                let revision = number(words.next()?)?;
                let physical = words.0.pop_front_if(|word| *word == "physical").is_some();
                let compaction = CompactionRequest { revision, physical };
                self.submit(|id| propose(id, Action::Compact(compaction)));
            }
            // Removes compacted records.
            "sweep" => {
                let swept = self.store.remove_compacted(words.count(1000)?);
                let gone: String =
                    swept.rows.iter().map(|row| format_record_key(&row.key)).collect();
                self.rows.extend(swept.rows);
                self.lines.push(format!("sweep removed{gone}; left: {:?}", swept.left));
            }
            // Lists the retained revisions.
            "past" => {
                let retained =
                    self.record_keys().iter().map(|key| format_record_key(key)).collect::<String>();
                self.lines.push(format!("past{retained}"));
            }
            "changes" => {
                let changes =
                    self.store.events(number(words.next()?)?, i64::MAX, usize::MAX, all_events);
                let changes = changes
                    .map(|events| events.changes.iter().map(format_change).collect::<String>());
                self.lines.push(match changes {
                    Ok(changes) => format!("changes{changes}"),
                    Err(error) => format!("changes: {error}"),
                });
            }
            _ => {
                let hash = self.store.hash_kv(number(words.next()?)?, None, usize::MAX);
                self.lines.push(match hash {
                    Ok(HashStep::Done(hash)) => format!("hash {:08x}", hash.hash),
                    Ok(HashStep::More(_)) => unreachable!("the batch size is unlimited"),
                    Err(error) => format!("hash: {error}"),
                });
            }
        }
        Ok(())
    }

    /// Submits a request, or prints its validation error.
    fn submit(&mut self, make: impl FnOnce(RequestId) -> Result<Request, RequestError>) {
        let id = self.waiters.id();
        match make(id) {
            Ok(request) => {
                self.waiters.wait(id, 0, Bytes::new()).expect("the waiters have capacity");
                self.handle([Input::Request(id, request)]);
            }
            Err(error) => self.lines.push(format!("refused {id} {error}")),
        }
    }

    /// Releases the responses that waited for a physical compaction to be durable.
    pub(crate) fn on_compaction_durable(&mut self) {
        self.deferred_responses.synced(self.store.removed());
        let due = self.deferred_responses.release();
        self.respond(due);
    }

    /// Returns the backend keys of the records that the store retains.
    fn record_keys(&self) -> Vec<Vec<u8>> {
        let mut retained = std::collections::BTreeSet::new();
        for row in self.rows.iter().filter(|row| row.key[0] == b'k') {
            match row.value {
                Some(_) => retained.insert(row.key.to_vec()),
                None => retained.remove(row.key.as_ref()),
            };
        }
        retained.into_iter().collect()
    }
}

/// Formats a record key as `2.0`, or `2.0x` for a tombstone.
fn format_record_key(key: &[u8]) -> String {
    let word = |at: usize| u64::from_be_bytes(key[at..at + 8].try_into().expect("8 bytes"));
    let tombstone = if key.len() > 17 { "x" } else { "" };
    format!(" {}.{}{tombstone}", word(1), word(9))
}

fn format_change(change: &Written) -> String {
    let describe = |record: &Record| format_kv(&record.key_value());
    let was =
        change.previous.as_ref().map_or(String::new(), |was| format!(" (was {})", describe(was)));
    let key = change.record.key().escape_ascii();
    let now = match change.record.kind() {
        quorate_core::store::Kind::Put => describe(&change.record),
        quorate_core::store::Kind::Tombstone => format!("no {key}"),
    };
    format!(" | {} {now}{was}", change.at)
}

fn txn(words: &mut Words<'_>) -> Result<TxnRequest, String> {
    let mut txn = TxnRequest::default();
    let mut part = "";
    while let Ok(word) = words.next() {
        match (part, word) {
            (_, "if" | "then" | "else") => part = word,
            (_, "]") => break,
            ("if", compare) => txn.compare.push(self::compare(compare)?),
            ("then", word) => txn.success.push(operation(word, words)?),
            ("else", word) => txn.failure.push(operation(word, words)?),
            _ => return Err(format!("expected if, then or else, found {word:?}")),
        }
    }
    Ok(txn)
}

/// Splits `name(argument)=value` into its parts.
fn parts(word: &str) -> Result<(&str, &str, &str), String> {
    let wrong = || format!("{word:?} is not of the form name(key)..");
    let (name, rest) = word.split_once('(').ok_or_else(wrong)?;
    let (argument, rest) = rest.split_once(')').ok_or_else(wrong)?;
    Ok((name, argument, rest))
}

fn compare(word: &str) -> Result<Compare, String> {
    let (target, key, rest) = parts(word)?;
    let sign = rest.trim_end_matches(|c| !"=!<>".contains(c));
    let value = &rest[sign.len()..];
    let result = match sign {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        "<" => CompareResult::Less,
        ">" => CompareResult::Greater,
        _ => return Err(format!("unknown comparison operator {sign:?}")),
    };
    let (target, union) = match target {
        "version" => (CompareTarget::Version, TargetUnion::Version(number(value)?)),
        "create" => (CompareTarget::Create, TargetUnion::CreateRevision(number(value)?)),
        "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number(value)?)),
        "value" => (CompareTarget::Value, TargetUnion::Value(value.to_owned().into())),
        _ => return Err(format!("{target:?} cannot be compared")),
    };
    Ok(Compare {
        result: result as i32,
        target: target as i32,
        key: key.to_owned().into(),
        range_end: Bytes::new(),
        target_union: Some(union),
    })
}

fn operation(word: &str, words: &mut Words<'_>) -> Result<RequestOp, String> {
    if word == "[" {
        return Ok(RequestOp { request: Some(Op::RequestTxn(txn(words)?)) });
    }
    let (name, argument, rest) = parts(word)?;
    let text = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let request = match name {
        "put" => {
            let (key, value) = (text(argument), text(rest.trim_start_matches('=')));
            Op::RequestPut(PutRequest { key, value, ..Default::default() })
        }
        "get" => Op::RequestRange(range(argument)?),
        "del" => {
            let (key, end) = argument.split_once("..").unwrap_or((argument, ""));
            let (key, range_end, prev_kv) = (text(key), text(end), false);
            Op::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv })
        }
        _ => return Err(format!("unknown operation {name:?}")),
    };
    Ok(RequestOp { request: Some(request) })
}

/// Parses `key` or `key@revision`.
pub(crate) fn range(word: &str) -> Result<RangeRequest, String> {
    let (key, revision) = word.split_once('@').unwrap_or((word, "0"));
    let (key, revision) = (key.to_owned().into(), number(revision)?);
    Ok(RangeRequest { key, revision, ..Default::default() })
}

/// Formats a transaction response. `@` precedes the revision of each inner header.
pub(crate) fn format_txn(txn: &TxnResponse) -> String {
    let at = |header: &Option<ResponseHeader>| header.as_ref().map_or(0, |header| header.revision);
    let done = txn.responses.iter().map(|response| match &response.response {
        Some(OpResponse::ResponsePut(done)) => format!("put @{}", at(&done.header)),
        Some(OpResponse::ResponseDeleteRange(done)) => {
            format!("deleted {} @{}", done.deleted, at(&done.header))
        }
        Some(OpResponse::ResponseRange(done)) => {
            let found = done.kvs.first().map_or("nothing".to_string(), format_kv);
            format!("{found} @{}", at(&done.header))
        }
        Some(OpResponse::ResponseTxn(nested)) => format!("[ {} ]", format_txn(nested)),
        None => "nothing".to_string(),
    });
    let list = if txn.succeeded { "then" } else { "else" };
    format!("{list}: {}", done.collect::<Vec<_>>().join("; "))
}

#[test]
fn two_dots_parse_as_a_key_range() {
    let mut words = Words::of("then del(a..c)");
    let txn = txn(&mut words).expect("a transaction");
    let Some(Op::RequestDeleteRange(delete)) = &txn.success[0].request else { panic!("a delete") };
    let range = KeyRange::new(&delete.key, &delete.range_end);
    assert_eq!(range, KeyRange::Span(b"a", b"c"));
}
