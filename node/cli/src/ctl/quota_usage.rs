//! `usage`: the prefixes and keys that use the storage quota.

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;

use clap::Args;
use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::{Exit, Failure};
use quorate_common::grpc::stubs::quoratepb::UsageRequest;
use quorate_common::grpc::stubs::quoratepb::keyspace_client::KeyspaceClient;
use quorate_common::grpc::stubs::quoratepb::usage_request::Order;
use quorate_core::store::UsageQuery;
use tonic::Code;

use super::print::Printer;
use super::settings::Settings;

/// The flags of `usage`.
#[derive(Args)]
pub(crate) struct Flags {
    /// Group keys by this many segments after the prefix
    #[arg(long, default_value_t = 2)]
    depth: i64,
    /// The byte that separates the segments of a key
    #[arg(long, default_value = "/")]
    separator: OsString,
    /// Rank by total, live or history bytes
    #[arg(long, default_value = "total", value_parser = ["total", "live", "history"])]
    sort_by: String,
    /// Number of prefixes, and of keys, to show
    #[arg(long, default_value_t = 10)]
    top: i64,
}

const UNSUPPORTED: &str = "the endpoint does not support usage: connect directly to a member \
                           that runs Quorate 0.4.0 or later, not to etcd or a gRPC proxy";

/// `usage`
pub(crate) async fn usage(
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let request = &request(flags, args)?;
    let client = Client::new(settings)?;
    let response = client.call(RetryPolicy::Local, |channel| async move {
        match KeyspaceClient::new(channel).usage(request.clone()).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(tonic::Response::new(None)),
            response => response.map(|response| response.map(Some)),
        }
    });
    let response = response.await?.ok_or_else(|| Failure::new(Exit::Error, UNSUPPORTED))?;
    printer.usage(&request.prefix, &response)
}

fn request(flags: &Flags, args: &[Vec<u8>]) -> Result<UsageRequest, Failure> {
    let invalid = |text: &str| Failure::new(Exit::Arguments, text);
    let prefix = match args {
        [] => Vec::new(),
        [prefix] => prefix.clone(),
        _ => return Err(invalid("usage command accepts at most one prefix")),
    };
    let number = |name: &str, value: i64, max: usize| {
        let number = u32::try_from(value).ok().filter(|number| *number as usize <= max);
        number.ok_or_else(|| invalid(&format!("--{name} must be between 0 and {max}")))
    };
    let separator = flags.separator.as_bytes().to_vec();
    if separator.len() != 1 {
        return Err(invalid("--separator must be one byte"));
    }
    let order = Order::from_str_name(&flags.sort_by.to_ascii_uppercase());
    Ok(UsageRequest {
        prefix,
        separator,
        depth: number("depth", flags.depth, UsageQuery::MAX_DEPTH)?,
        top: number("top", flags.top, UsageQuery::MAX_TOP)?,
        order: order.ok_or_else(|| invalid("--sort-by must be total, live or history"))?.into(),
    })
}
