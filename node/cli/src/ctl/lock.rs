//! `lock`: holds a lock until interrupted, or while a command runs.
//!
//! ```text
//!   lease --> key --> first? --yes--> runs the program, or shows the key and waits --> key deleted
//!                       |no
//!                       +--> waits until the older keys are gone
//! ```
//! SIGINT and SIGTERM release the lock, except while a command runs: releasing it before the
//! guarded work finishes would break mutual exclusion. The terminal delivers Ctrl-C to the command
//! directly.

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStringExt;
use std::pin::pin;
use std::process::{Command, Stdio};

use clap::Args;
use quorate_client::client::Client;
use quorate_client::failure::{Exit, Failure};
use quorate_client::log::log;
use quorate_common::runtime::wait_for_signal;
use quorate_core::api::etcdserverpb::RangeResponse;

use super::contender::{CANCELED, Contender};
use super::print::Printer;
use super::program::{self, Failed};
use super::settings::Settings;

/// The flags of `lock`.
#[derive(Args)]
pub(crate) struct Flags {
    /// Seconds until the lock expires if its holder fails
    #[arg(long, default_value_t = 10)]
    ttl: i64,
}

/// The error for an expired lease.
const EXPIRED: &str = "session expired";

/// Used if `--ttl` is not positive.
const DEFAULT_TTL: i64 = 60;

/// `lock <name> [<program> args...]`
pub(crate) async fn lock(
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let Some((name, program)) = args.split_first() else {
        let text = "lock takes a lock name argument and an optional command to execute";
        return Err(Failure::new(Exit::Arguments, text));
    };
    let client = Client::with_given_timeout(settings)?;
    let contender = Contender::new(&client, name, positive(flags.ttl)).await?;
    let held = hold(&contender, program, printer).await;
    let left = contender.leave().await;
    held.and(left)
}

fn positive(ttl: i64) -> i64 {
    if ttl > 0 {
        return ttl;
    }
    log("warn", &format!("--ttl must be positive: using {DEFAULT_TTL} instead of {ttl}"));
    DEFAULT_TTL
}

/// Acquires the lock, and holds it until the command exits or, without one, until a signal or
/// expiry.
async fn hold(
    contender: &Contender<'_>,
    program: &[Vec<u8>],
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let mut signal = pin!(wait_for_signal());
    let mut expired = pin!(contender.expired());
    let (revision, own_key) = tokio::select! {
        acquired = acquire(contender) => acquired?,
        _ = &mut signal => return Err(failed(CANCELED)),
        () = &mut expired => return Err(failed(EXPIRED)),
    };
    if let Some((name, args)) = program.split_first() {
        let mut program = pin!(program::run(command(name, args, contender, revision)));
        let result = tokio::select! {
            result = &mut program => result,
            () = &mut expired => {
                log("warn", "the lock has expired while the command runs: others can acquire it");
                program.await
            }
        };
        return result.map_err(failure);
    }
    printer.get(&own_key, false)?;
    tokio::select! {
        _ = &mut signal => Ok(()),
        () = &mut expired => Err(failed(EXPIRED)),
    }
}

/// Waits for the lock. Returns the revision at which it was acquired, and the lock's key.
async fn acquire(contender: &Contender<'_>) -> Result<(i64, RangeResponse), Failure> {
    let revision = contender.wait_first(b"").await?;
    let revision = revision.ok_or_else(|| failed("mutex: session is expired"))?;
    let own_key = contender.read_own_key().await?;
    if own_key.kvs.is_empty() {
        return Err(failed("lock lost on init"));
    }
    Ok((revision, own_key))
}

fn failed(text: &str) -> Failure {
    Failure::new(Exit::Error, text)
}

fn command(name: &[u8], args: &[Vec<u8>], contender: &Contender<'_>, revision: i64) -> Command {
    let word = |bytes: &[u8]| OsString::from_vec(bytes.to_vec());
    let mut command = Command::new(word(name));
    command
        .args(args.iter().map(|arg| word(arg)))
        .stdin(Stdio::null())
        .env("ETCD_LOCK_KEY", word(&contender.key))
        .env("ETCD_LOCK_REV", revision.to_string());
    command
}

/// Propagates the command's exit code.
fn failure(Failed { code, reason }: Failed) -> Failure {
    Failure::new(code.map_or(Exit::Error, Exit::Program), reason)
}
