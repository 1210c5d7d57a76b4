//! Collects what members send to an application under test, which runs outside of the world.
//!
//! Such a run has no other watch streams. `run/world/session/mod.rs` takes the outputs after each
//! event.

use std::collections::BTreeSet;

use quorate_checks::history::Record;
use quorate_core::api::etcdserverpb::{RangeResponse, WatchResponse};
use quorate_core::router::Route;
use quorate_core::watch::{CloseReason, StreamId};

use crate::cluster::Cluster;
use crate::cluster::event::Event;
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;

/// The world's side of an application.
#[derive(Debug, Default)]
pub(crate) struct Application {
    pub outputs: Vec<Output>,
    /// The calls that were canceled while their member was not ready.
    pub canceled: BTreeSet<u32>,
    /// The application's part of the history, once the run has ended.
    pub records: Vec<Record>,
}

/// An event that concerns the application.
#[derive(Debug)]
#[cfg_attr(target_family = "wasm", allow(dead_code, reason = "the playground has no sessions"))]
pub enum Output {
    /// The result of the call with this number.
    Response(u32, CallResult),
    /// A page of a streamed range, other than the last.
    Page(u32, RangeResponse),
    /// A watch response, and the size at which the hub accounts for it.
    Watch(StreamId, WatchResponse, usize),
    /// The hub has closed a stream.
    WatchEnd(StreamId, CloseReason),
    /// A member's process has exited.
    Crash,
}

/// Takes a page of a streamed range, and schedules the next.
pub(crate) fn take_page(
    cluster: &mut Cluster,
    member: usize,
    number: u32,
    mut route: Route,
) -> Output {
    let page = RangeResponse { header: None, ..route.page().response() };
    let boot = cluster.hosts[member].boots;
    if let Some(running) = cluster.hosts[member].running() {
        running.open_pages.insert(number, (CallOrigin::Application(number), route));
    }
    let taken = Event::PageRead { host: member, boot, number };
    cluster.schedule_after(cluster.plan.settings.latency, taken);
    Output::Page(number, page)
}
