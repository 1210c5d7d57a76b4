//! `put`, `get` and `del`. Arguments are validated in the same order as in etcdctl.

use std::io::{Read, Write};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_client::status::error_text;
use quorate_common::grpc::stubs::etcdserverpb::kv_client::KvClient;
use quorate_common::{go, to_stderr};
use quorate_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_core::api::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse,
};

use super::print::Printer;
use super::settings::Settings;
use crate::output::Format;

/// As a range end it means "no end", as a key it is the smallest one.
pub(crate) const ZERO: &[u8] = &[0];

/// The pause before `del a b` deletes a range: the user may have meant two keys, and can still stop
/// it.
const DELETE_PAUSE: Duration = Duration::from_secs(2);

/// The flags of `put`.
#[derive(Args)]
pub(crate) struct Put {
    /// Keep the key's current lease
    #[arg(long)]
    ignore_lease: bool,
    /// Keep the key's current value
    #[arg(long)]
    ignore_value: bool,
    /// ID of the lease to attach the key to, in hexadecimal
    #[arg(long, default_value = "0")]
    lease: String,
    /// Return the previous key-value pair
    #[arg(long)]
    prev_kv: bool,
}

/// The flags of `get`.
#[derive(Args)]
pub(crate) struct Get {
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    consistency: Consistency,
    /// Return only the number of keys
    #[arg(long)]
    count_only: bool,
    /// Return keys without their values
    #[arg(long)]
    keys_only: bool,
    /// Maximum number of keys to return
    #[arg(long, default_value_t)]
    limit: i64,
    /// Maximum create revision of returned keys
    #[arg(long, default_value_t)]
    max_create_rev: i64,
    /// Maximum mod revision of returned keys
    #[arg(long, default_value_t)]
    max_mod_rev: i64,
    /// Minimum create revision of returned keys
    #[arg(long, default_value_t)]
    min_create_rev: i64,
    /// Minimum mod revision of returned keys
    #[arg(long, default_value_t)]
    min_mod_rev: i64,
    /// Sort order: ASCEND or DESCEND
    #[arg(long, value_parser = ["ASCEND", "DESCEND"])]
    order: Option<String>,
    /// Print values without their keys
    #[arg(long)]
    print_value_only: bool,
    /// Revision to read at; 0 means the latest
    #[arg(long, default_value_t)]
    rev: i64,
    /// Sort field: CREATE, KEY, MODIFY, VALUE or VERSION
    #[arg(long, value_parser = ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"])]
    sort_by: Option<String>,
    /// Stream the result in chunks (requires Quorate or etcd 3.7)
    #[arg(long)]
    stream: bool,
}

/// The flags of `del`.
#[derive(Args)]
pub(crate) struct Del {
    #[command(flatten)]
    keys: Keys,
    /// Return the deleted key-value pairs
    #[arg(long)]
    prev_kv: bool,
    /// Confirm that the second argument is a range end, skipping the delay
    #[arg(long)]
    range: bool,
}

/// The flags that extend a key to a range.
#[derive(Args)]
pub(crate) struct Keys {
    /// Match all keys greater than or equal to the given key
    #[arg(long)]
    pub from_key: bool,
    /// Match all keys with the given prefix
    #[arg(long)]
    pub prefix: bool,
}

/// The flag that selects the consistency of a read.
#[derive(Args)]
pub(crate) struct Consistency {
    /// Read consistency: linearizable (l) or serializable (s)
    #[arg(long, default_value = "l", value_parser = ["l", "s"])]
    consistency: String,
}

/// `put <key> [<value>]`
pub(crate) async fn put(
    flags: &Put,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let request = put_request(flags, args, || {
        let mut value = Vec::new();
        std::io::stdin().lock().read_to_end(&mut value).ok().map(|_| value)
    })?;
    let client = Client::new(settings)?;
    let response = client
        .call(RetryPolicy::Never, |channel| {
            let request = request.clone();
            async move {
                KvClient::new(channel).max_decoding_message_size(usize::MAX).put(request).await
            }
        })
        .await?;
    printer.put(&response)
}

/// `get <key> [<range_end>]`
pub(crate) async fn get(
    flags: &Get,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let request = get_request(flags, args)?;
    if flags.stream {
        return get_streamed(flags, &request, settings, printer).await;
    }
    let response = range(&Client::new(settings)?, request).await?;
    let value_only = prints_values_only(flags, settings)?;
    printer.get(&response, value_only)
}

/// Runs `get --stream`. The simple format prints each chunk as it arrives, and the others need the
/// complete response. The timeout applies per chunk.
async fn get_streamed(
    flags: &Get,
    request: &RangeRequest,
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let client = Client::new(settings)?;
    let mut pages = client
        .call(RetryPolicy::of_read(request.serializable), |channel| async move {
            let mut service = KvClient::new(channel).max_decoding_message_size(usize::MAX);
            service.range_stream(request.clone()).await
        })
        .await?;
    let value_only = prints_values_only(flags, settings)?;
    let mut response = RangeResponse::default();
    let mut has_printed = false;
    loop {
        let page = client
            .in_time(pages.message())
            .await
            .and_then(|page| page.map_err(|status| Failure::new(Exit::Error, error_text(&status))));
        let page = page.map_err(|failure| failure.partial_if(has_printed))?;
        let Some(page) = page.and_then(|page| page.range_response) else { break };
        if settings.format == Format::Simple {
            printer.get(&page, value_only)?;
            has_printed = true;
            continue;
        }
        // Only the last chunk has the fields other than `kvs`.
        let mut kvs = response.kvs;
        kvs.extend(page.kvs);
        response = RangeResponse { kvs, ..page };
    }
    if settings.format == Format::Simple { Ok(()) } else { printer.get(&response, value_only) }
}

/// Returns `--print-value-only`, and rejects flags that the output format does not support.
fn prints_values_only(flags: &Get, settings: &Settings) -> Result<bool, Failure> {
    if flags.count_only && settings.format != Format::Fields {
        return Err(invalid_argument("--count-only is only for `--write-out=fields`"));
    }
    let value_only = flags.print_value_only;
    if value_only && settings.format != Format::Simple {
        return Err(invalid_argument("print-value-only is only for `--write-out=simple`"));
    }
    Ok(value_only)
}

/// `del <key> [<range_end>]`
pub(crate) async fn del(
    flags: &Del,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let request = del_request(flags, args)?;
    if let [first, end] = args
        && !flags.range
    {
        to_stderr!(
            "Warning: Keys between {} and {} will be deleted. Please interrupt the command within \
             next 2 seconds to cancel. You can provide `--range` flag to avoid the delay.",
            go::quote(first),
            go::quote(end)
        );
        tokio::time::sleep(DELETE_PAUSE).await;
    }
    let client = Client::new(settings)?;
    let response = client
        .call(RetryPolicy::Never, |channel| {
            let request = request.clone();
            async move {
                KvClient::new(channel)
                    .max_decoding_message_size(usize::MAX)
                    .delete_range(request)
                    .await
            }
        })
        .await?;
    printer.del(&response)
}

/// Reads keys.
pub(crate) async fn range(
    client: &Client,
    request: RangeRequest,
) -> Result<RangeResponse, Failure> {
    let response =
        client.call(RetryPolicy::of_read(request.serializable), |channel| {
            let request = request.clone();
            async move {
                KvClient::new(channel).max_decoding_message_size(usize::MAX).range(request).await
            }
        });
    response.await
}

pub(crate) fn put_request(
    flags: &Put,
    args: &[Vec<u8>],
    stdin: impl FnOnce() -> Option<Vec<u8>>,
) -> Result<PutRequest, Failure> {
    let missing =
        || invalid_argument("put command needs 1 argument and input from stdin or 2 arguments");
    let ignore_value = flags.ignore_value;
    let (key, value) = match args {
        [] => return Err(missing()),
        [_, _, ..] if ignore_value => {
            return Err(invalid_argument(
                "put command needs only 1 argument when 'ignore-value' is set",
            ));
        }
        [key] if ignore_value => (key, Vec::new()),
        [key] => (key, stdin().filter(|value| !value.is_empty()).ok_or_else(missing)?),
        [key, value, ..] => (key, value.clone()),
    };
    let lease = go::parse_hex(&flags.lease).map_err(|error| {
        invalid_argument(&format!("bad lease ID ({error}), expecting ID in Hex"))
    })?;
    Ok(PutRequest {
        key: Bytes::copy_from_slice(key),
        value: value.into(),
        lease,
        prev_kv: flags.prev_kv,
        ignore_value,
        ignore_lease: flags.ignore_lease,
    })
}

pub(crate) fn get_request(flags: &Get, args: &[Vec<u8>]) -> Result<RangeRequest, Failure> {
    if args.is_empty() {
        let text = "get command needs one argument as key and an optional argument as range_end";
        return Err(invalid_argument(text));
    }
    check_range_flags(&flags.keys)?;
    if flags.keys_only && flags.count_only {
        let text = "`--keys-only` and `--count-only` cannot be set at the same time, choose one";
        return Err(invalid_argument(text));
    }
    let serializable = is_serializable(&flags.consistency)?;
    let (key, range_end) = key_range(&flags.keys, args)?;
    Ok(RangeRequest {
        key,
        range_end,
        limit: flags.limit,
        revision: flags.rev.max(0),
        sort_order: sort_order(flags.order.as_deref().unwrap_or_default())?.into(),
        sort_target: sort_target(flags.sort_by.as_deref().unwrap_or_default())?.into(),
        serializable,
        keys_only: flags.keys_only,
        count_only: flags.count_only,
        min_mod_revision: flags.min_mod_rev,
        max_mod_revision: flags.max_mod_rev,
        min_create_revision: flags.min_create_rev,
        max_create_revision: flags.max_create_rev,
    })
}

pub(crate) fn del_request(flags: &Del, args: &[Vec<u8>]) -> Result<DeleteRangeRequest, Failure> {
    if !(1..=2).contains(&args.len()) {
        let text = "del command needs one argument as key and an optional argument as range_end";
        return Err(invalid_argument(text));
    }
    check_range_flags(&flags.keys)?;
    let (key, range_end) = key_range(&flags.keys, args)?;
    Ok(DeleteRangeRequest { key, range_end, prev_kv: flags.prev_kv })
}

fn check_range_flags(flags: &Keys) -> Result<(), Failure> {
    if flags.prefix && flags.from_key {
        let text = "`--prefix` and `--from-key` cannot be set at the same time, choose one";
        return Err(invalid_argument(text));
    }
    Ok(())
}

/// Reads `--consistency`.
pub(crate) fn is_serializable(flags: &Consistency) -> Result<bool, Failure> {
    match flags.consistency.as_str() {
        "l" => Ok(false),
        "s" => Ok(true),
        other => {
            let other = go::quote(other.as_bytes());
            Err(Failure::new(Exit::Feature, format!("unknown consistency flag {other}")))
        }
    }
}

/// Returns the key and range end for a request. The server rejects an empty key, so the range of
/// all keys starts at the zero byte.
fn key_range(flags: &Keys, args: &[Vec<u8>]) -> Result<(Bytes, Bytes), Failure> {
    let open = flags.prefix || flags.from_key;
    let (key, end) = match args {
        [_, _, ..] if open => {
            let text = "too many arguments, only accept one argument when `--prefix` or \
                        `--from-key` is set";
            return Err(invalid_argument(text));
        }
        [key, end, ..] => (key.as_slice(), end.clone()),
        [key] if flags.prefix => return Ok(prefix(key)),
        [key] if open && key.is_empty() => (ZERO, ZERO.to_vec()),
        [key] if open => (key.as_slice(), ZERO.to_vec()),
        [key] => (key.as_slice(), Vec::new()),
        [] => unreachable!("checked by the caller"),
    };
    Ok((Bytes::copy_from_slice(key), end.into()))
}

/// Returns the key and range end that match all keys with this prefix.
pub(crate) fn prefix(key: &[u8]) -> (Bytes, Bytes) {
    let first = if key.is_empty() { ZERO } else { key };
    (Bytes::copy_from_slice(first), prefix_end(key).into())
}

/// Returns the first key after all keys with `prefix`.
fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    match prefix.iter().rposition(|byte| *byte < 0xff) {
        Some(last) => {
            let mut end = prefix[..=last].to_vec();
            end[last] += 1;
            end
        }
        None => ZERO.to_vec(),
    }
}

fn sort_order(text: &str) -> Result<SortOrder, Failure> {
    match text.to_uppercase().as_str() {
        "" => Ok(SortOrder::None),
        "ASCEND" => Ok(SortOrder::Ascend),
        "DESCEND" => Ok(SortOrder::Descend),
        _ => Err(Failure::new(Exit::Feature, format!("bad sort order {text}"))),
    }
}

fn sort_target(text: &str) -> Result<SortTarget, Failure> {
    match text.to_uppercase().as_str() {
        "" | "KEY" => Ok(SortTarget::Key),
        "CREATE" => Ok(SortTarget::Create),
        "MODIFY" => Ok(SortTarget::Mod),
        "VALUE" => Ok(SortTarget::Value),
        "VERSION" => Ok(SortTarget::Version),
        _ => Err(Failure::new(Exit::Feature, format!("bad sort target {text}"))),
    }
}

fn invalid_argument(text: &str) -> Failure {
    Failure::new(Exit::Arguments, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::flags::{Parsed, parse};

    fn range(args: &[&str]) -> Result<(Vec<u8>, Vec<u8>), Failure> {
        let Parsed { flags, args, .. } = parse(args).unwrap();
        get_request(&flags, &args).map(|it| (it.key.to_vec(), it.range_end.to_vec()))
    }

    #[test]
    fn ranges_on_the_wire() {
        let table: [(&[&str], &str, &str); 7] = [
            (&["k"], "k", ""),
            (&["a", "c"], "a", "c"),
            (&["ab", "--prefix"], "ab", "ac"),
            (&["k", "--from-key"], "k", "\0"),
            (&["", "--prefix"], "\0", "\0"),
            (&["", "--from-key"], "\0", "\0"),
            (&[""], "", ""),
        ];
        for (args, key, end) in table {
            assert_eq!(range(args), Ok((key.into(), end.into())), "{args:?}");
        }
        assert_eq!(prefix_end(b"a\xff\xff"), b"b");
        assert_eq!(prefix_end(b"\xff"), b"\0");
    }

    #[test]
    fn bad_arguments_of_get() {
        let table: [(&[&str], Exit, &str); 6] = [
            (&[], Exit::Arguments, "get command needs one argument as key and an optional"),
            (&["k", "--prefix", "--from-key"], Exit::Arguments, "`--prefix` and `--from-key`"),
            (&["k", "z", "--prefix"], Exit::Arguments, "too many arguments, only accept one"),
            (&["k", "--order", "UP"], Exit::Feature, "bad sort order UP"),
            (&["k", "--sort-by", "FOO"], Exit::Feature, "bad sort target FOO"),
            (&["k", "--consistency", "x"], Exit::Feature, "unknown consistency flag \"x\""),
        ];
        for (args, exit, text) in table {
            let failure = range(args).unwrap_err();
            assert!(failure.exit == exit && failure.text.starts_with(text), "{failure:?}");
        }
    }

    #[test]
    fn the_value_of_a_put_may_come_from_stdin() {
        let request = |args: &[&str], stdin: Option<&str>| {
            let Parsed { flags, args, .. } = parse(args).unwrap();
            put_request(&flags, &args, || stdin.map(Into::into))
        };
        assert_eq!(request(&["k"], Some("v\n")).unwrap().value, "v\n");
        assert_eq!(request(&["k", "v", "ignored"], None).unwrap().value, "v");
        assert_eq!(request(&["k", ""], None).unwrap().value, "");
        assert_eq!(request(&["k"], Some("")).unwrap_err().exit, Exit::Arguments);
        assert_eq!(request(&["k", "v", "--ignore-value"], None).unwrap_err().exit, Exit::Arguments);
        assert_eq!(request(&["k", "v", "--lease", "1f"], None).unwrap().lease, 31);
        let failure = request(&["k", "v", "--lease", "zz"], None).unwrap_err();
        assert_eq!(
            failure.text,
            "bad lease ID (strconv.ParseInt: parsing \"zz\": invalid syntax), expecting ID in Hex"
        );
    }
}
