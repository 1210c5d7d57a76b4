//! The output of `usage`: a summary and two rankings, as columns, framed tables or JSON.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorate_common::go;
use quorate_common::grpc::stubs::quoratepb::{UsageEntry, UsageResponse};
use serde_json::{Value, json};

use crate::output::render_table;

type Row = [String; 6];

/// Aligned columns, with the name last so that a long one shifts nothing.
pub(crate) fn simple(prefix: &[u8], response: &UsageResponse, hex: bool) -> Vec<u8> {
    report(prefix, response, hex, |titles, rows| {
        let rows = [titles.map(str::to_owned)].into_iter().chain(rows);
        let line = |[total, live, history, keys, versions, name]: Row| {
            format!("{total:>8} {live:>8} {history:>8} {keys:>9} {versions:>13}  {name}\n")
        };
        rows.map(line).collect::<String>().into_bytes()
    })
}

pub(crate) fn table(prefix: &[u8], response: &UsageResponse, hex: bool) -> Vec<u8> {
    report(prefix, response, hex, |titles, rows| render_table(titles, rows.into_iter()))
}

/// Sizes are exact. Names are in base64, as in the JSON of other commands.
pub(crate) fn json(response: &UsageResponse) -> Vec<u8> {
    let object = |entry: &UsageEntry| {
        json!({
            "live_keys": entry.live_keys,
            "live_bytes": entry.live_bytes,
            "history_versions": entry.history_versions,
            "history_bytes": entry.history_bytes,
        })
    };
    let list = |field: &str, entries: &[UsageEntry]| -> Value {
        let named = |entry: &UsageEntry| {
            let mut object = object(entry);
            object[field] = BASE64.encode(&entry.name).into();
            object["truncated"] = entry.truncated.into();
            object
        };
        entries.iter().map(named).collect()
    };
    let total = response.total.clone().unwrap_or_default();
    let report = json!({
        "revision": response.revision,
        "compact_revision": response.compact_revision,
        "db_size_in_use": response.db_size_in_use,
        "db_size_quota": response.db_size_quota,
        "other_bytes": response.db_size_in_use.saturating_sub(bytes(&total)),
        "total": object(&total),
        "prefixes": list("prefix", &response.prefixes),
        "keys": list("key", &response.keys),
    });
    format!("{report}\n").into_bytes()
}

fn report(
    prefix: &[u8],
    response: &UsageResponse,
    hex: bool,
    layout: impl Fn([&str; 6], Vec<Row>) -> Vec<u8>,
) -> Vec<u8> {
    let total = response.total.clone().unwrap_or_default();
    let mut text = summary(prefix, response, &total).into_bytes();
    let rankings = [("PREFIX", &response.prefixes, Some(total)), ("KEY", &response.keys, None)];
    for (title, entries, total) in rankings.into_iter().filter(|(_, it, _)| !it.is_empty()) {
        let mut rows: Vec<Row> = entries.iter().map(|it| row(it, name(it, hex))).collect();
        let rest = total.map(|total| entries.iter().fold(total, without));
        rows.extend(rest.filter(|it| bytes(it) > 0).map(|it| row(&it, "(all others)".to_owned())));
        text.push(b'\n');
        text.extend(layout(["TOTAL", "LIVE", "HISTORY", "KEYS", "OLD VERSIONS", title], rows));
    }
    text
}

fn summary(prefix: &[u8], response: &UsageResponse, total: &UsageEntry) -> String {
    let UsageResponse { revision, compact_revision, db_size_in_use: in_use, .. } = *response;
    let quota = match u64::try_from(response.db_size_quota) {
        Ok(quota @ 1..) => {
            format!("{}% of the {} quota", in_use.saturating_mul(100) / quota, go::size(quota))
        }
        Ok(0) | Err(_) => "no quota".to_owned(),
    };
    let compacted = match compact_revision {
        0 => "never compacted".to_owned(),
        revision => format!("compacted at {revision}"),
    };
    let others = if prefix.is_empty() { "" } else { "keys outside the prefix, " };
    format!(
        "In use:  {} ({quota}) at revision {revision}, {compacted}\n\
         Live:    {} in {} keys\n\
         History: {} in {} old versions and tombstones\n\
         Other:   {} in {others}leases, users, members and v2 keys\n",
        go::size(in_use),
        go::size(total.live_bytes),
        total.live_keys,
        go::size(total.history_bytes),
        total.history_versions,
        go::size(in_use.saturating_sub(bytes(total))),
    )
}

fn row(entry: &UsageEntry, name: String) -> Row {
    let [total, live, history] =
        [bytes(entry), entry.live_bytes, entry.history_bytes].map(go::size);
    [total, live, history, entry.live_keys.to_string(), entry.history_versions.to_string(), name]
}

/// Quotes a name unless it is plain, so that a key cannot control the terminal.
fn name(entry: &UsageEntry, hex: bool) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_graphic() && !b"\"(".contains(byte);
    let name = match &entry.name[..] {
        [] => "(no prefix)".to_owned(),
        name if hex => name.iter().flat_map(|byte| go::escaped(*byte)).map(char::from).collect(),
        name if name.iter().all(is_plain) => String::from_utf8_lossy(name).into_owned(),
        name => go::quote(name),
    };
    if entry.truncated { name + "..." } else { name }
}

fn bytes(entry: &UsageEntry) -> u64 {
    entry.live_bytes.saturating_add(entry.history_bytes)
}

fn without(total: UsageEntry, part: &UsageEntry) -> UsageEntry {
    UsageEntry {
        live_keys: total.live_keys.saturating_sub(part.live_keys),
        live_bytes: total.live_bytes.saturating_sub(part.live_bytes),
        history_versions: total.history_versions.saturating_sub(part.history_versions),
        history_bytes: total.history_bytes.saturating_sub(part.history_bytes),
        ..total
    }
}
