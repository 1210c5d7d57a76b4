//! `elect`: campaigns in an election and leads until interrupted, or observes the leader.
//!
//! ```text
//!   elect NAME PROPOSAL   waits until it leads, shows its proposal, resigns after a signal
//!   elect NAME --listen   shows the proposal of each leader, and each change of it
//! ```

use std::io::Write;
use std::pin::pin;

use bytes::Bytes;
use clap::Args;
use quorate_client::client::{Client, revision};
use quorate_client::failure::{Exit, Failure};
use quorate_client::watchers::Watchers;
use quorate_common::runtime::wait_for_signal;
use quorate_core::api::etcdserverpb::{RangeResponse, WatchCreateRequest, WatchResponse};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::mvccpb::event::EventType;

use super::contender::{self, CANCELED, Contender};
use super::kv;
use super::print::Printer;
use super::settings::Settings;

/// The flags of `elect`.
#[derive(Args)]
pub(crate) struct Flags {
    /// Observe the election without campaigning
    #[arg(short, long)]
    listen: bool,
}

/// The TTL of a candidate's lease, in seconds.
const TTL: i64 = 60;

/// `elect <name> [<proposal>]`
pub(crate) async fn elect(
    flags: &Flags,
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let bad = |text: &str| Err(Failure::new(Exit::Arguments, text));
    match (args, flags.listen) {
        ([name, proposal], false) => {
            let client = Client::with_given_timeout(settings)?;
            let contender = Contender::new(&client, name, TTL).await?;
            let led = campaign(&contender, proposal, printer).await;
            let left = contender.leave().await;
            led.and(left)
        }
        ([name], true) => {
            let client = Client::with_given_timeout(settings)?;
            client.log_in().await?;
            let prefix = contender::prefix(name);
            tokio::select! {
                end = listen(&client, &prefix, printer) => end,
                _ = wait_for_signal() => Ok(()),
            }
        }
        ([_], false) => bad("no proposal argument but -l not set"),
        ([_, _], true) => bad("proposal given but -l is set"),
        _ => bad("elect takes one election name argument and an optional proposal argument"),
    }
}

async fn campaign(
    contender: &Contender<'_>,
    proposal: &[u8],
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let failed = |text: &str| Failure::new(Exit::Error, text);
    let expired = || failed("elect: session expired");
    let mut signal = pin!(wait_for_signal());
    let mut lease_lost = pin!(contender.expired());
    let win = async {
        contender.wait_first(proposal).await?.ok_or_else(expired)?;
        contender.read_own_key().await
    };
    let kv = tokio::select! {
        won = win => won?,
        _ = &mut signal => return Err(failed(CANCELED)),
        _ = &mut lease_lost => return Err(expired()),
    };
    printer.get(&kv, false)?;
    tokio::select! {
        _ = &mut signal => Ok(()),
        _ = &mut lease_lost => Err(expired()),
    }
}

/// Prints each leader in turn. Returns only on error.
async fn listen(
    client: &Client,
    prefix: &[u8],
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    loop {
        let mut leader = kv::range(client, contender::oldest(prefix)).await?;
        // etcd's client does not report the number of candidates.
        (leader.count, leader.more) = (0, false);
        if leader.kvs.is_empty() {
            leader = first_candidate(client, prefix, revision(leader.header) + 1).await?;
        }
        printer.get(&leader, false)?;
        let key = leader.kvs[0].key.clone();
        let mut changes = watch(client, (key, Bytes::new()), revision(leader.header) + 1);
        'leads: loop {
            let response = next(&mut changes).await?;
            for event in &response.events {
                match (event.r#type(), &event.kv) {
                    (EventType::Put, Some(kv)) => {
                        printer.get(&as_range_response(&response, kv), false)?;
                    }
                    (EventType::Delete, _) | (_, None) => break 'leads,
                }
            }
        }
    }
}

/// Waits for the first candidate, which becomes the leader.
async fn first_candidate(
    client: &Client,
    prefix: &[u8],
    start: i64,
) -> Result<RangeResponse, Failure> {
    let mut candidates = watch(client, kv::prefix(prefix), start);
    loop {
        let response = next(&mut candidates).await?;
        let mut puts = response.events.iter().filter(|event| event.r#type() == EventType::Put);
        if let Some(kv) = puts.find_map(|event| event.kv.as_ref()) {
            let mut leader = as_range_response(&response, kv);
            // Later changes may have come in the same message.
            leader.header.iter_mut().for_each(|header| header.revision = kv.mod_revision);
            return Ok(leader);
        }
    }
}

fn watch(client: &Client, (key, range_end): (Bytes, Bytes), start_revision: i64) -> Watchers {
    let request =
        WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
    Watchers::lasting(client.clone(), request)
}

async fn next(watchers: &mut Watchers) -> Result<WatchResponse, Failure> {
    let response = watchers.next().await.answer;
    if response.canceled {
        return Err(Failure::new(Exit::Error, "elect: observer lost"));
    }
    Ok(response)
}

/// Presents a watch event's key-value as a range response.
fn as_range_response(response: &WatchResponse, kv: &KeyValue) -> RangeResponse {
    RangeResponse { header: response.header, kvs: vec![kv.clone()], ..RangeResponse::default() }
}
