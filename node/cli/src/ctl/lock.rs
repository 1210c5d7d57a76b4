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
//!
//! The lock is lost if its key is deleted, or its lease is not renewed in time. The command is then
//! terminated. Difference from etcd: etcdctl lets it continue, and exits with its status.

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStringExt;
use std::pin::{Pin, pin};
use std::process::{Command, Stdio};

use clap::Args;
use quorate_client::client::Client;
use quorate_client::failure::{Exit, Failure};
use quorate_client::log::log;
use quorate_common::runtime::wait_for_signal;
use quorate_core::api::etcdserverpb::RangeResponse;

use super::contender::{CANCELED, Contender, is_same_key};
use super::keep_alive::Loss;
use super::print::Printer;
use super::program::{Failed, Running};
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

/// Acquires the lock, and holds it until it is lost or the command exits. Without a command, a
/// signal releases it.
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
        _ = &mut expired => return Err(failed(EXPIRED)),
    };
    let mut lost = pin!(async {
        tokio::select! {
            loss = expired => loss,
            () = contender.deleted(&own_key) => Loss::Gone,
        }
    });
    if let Some((name, args)) = program.split_first() {
        let running = Running::start(command(name, args, contender, revision)).map_err(failure)?;
        return supervise(running, contender, &own_key, lost).await;
    }
    printer.get(&own_key, false)?;
    tokio::select! {
        _ = &mut signal => Ok(()),
        _ = &mut lost => Err(failed(EXPIRED)),
    }
}

/// Waits for the command, and terminates it if the lock is lost.
async fn supervise(
    mut running: Running,
    contender: &Contender<'_>,
    own_key: &RangeResponse,
    mut lost: Pin<&mut impl Future<Output = Loss>>,
) -> Result<(), Failure> {
    let result = tokio::select! {
        biased;
        loss = &mut lost => {
            log("warn", "the lock is lost: terminating the command");
            running.terminate().await;
            return Err(lost_while_running(loss));
        }
        result = running.wait() => result,
    };
    // The news of a deletion may still be on its way. An outage from now on does not matter,
    // because the command has finished within the TTL.
    let is_lost = tokio::select! {
        now = contender.read_own_key() => now.is_ok_and(|now| !is_same_key(own_key, &now)),
        loss = lost => loss == Loss::Gone,
    };
    if is_lost { Err(lost_while_running(Loss::Gone)) } else { result.map_err(failure) }
}

fn lost_while_running(loss: Loss) -> Failure {
    let cause = match loss {
        Loss::Gone => "its key was deleted, or its lease expired or was revoked",
        Loss::Unrenewed => {
            "its lease was not renewed in time; a larger --ttl tolerates longer outages"
        }
    };
    Failure::new(Exit::Partial, format!("the lock was lost while the command ran: {cause}"))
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
