//! Publishes a member's name and URLs after startup, and transfers leadership before shutdown.
//!
//! The core's `Publish` and `Resign` decide the retries and timeouts. Their steps are to send the
//! request (`Ask`), check the member list (`Look`), or wait. `Led` reports whether a leader is
//! known, and `Told` that shutdown was requested.

use std::future::pending;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;

use quorate_common::clock::TICK;
use quorate_common::systemd;
use quorate_core::api::{Failure, Unavailable};
use quorate_core::member::{
    Publish, PublishInput, PublishStep, Resign, ResignInput, ResignStep, Resigned,
};
use quorate_core::raft::RoleKind;
use quorate_core::router::{Call, Caller, Request};
use quorate_core::types::Ticks;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::announce;
use crate::config::{Config, url_strings};
use crate::datadir::{quarantine, running};
use crate::member::Member;
use crate::supervisor::{Phase, Supervisor};

/// Publishes this member's name and client URLs through Raft, and repeats that whenever the store
/// does not list them. The member becomes ready once they are first applied and it has caught up.
pub(crate) async fn publish(member: Arc<Member>, supervisor: Arc<Supervisor>, config: Config) {
    let (name, urls) = (config.name.clone(), url_strings(&config.advertise_client));
    let mut machine = Publish::default();
    let mut leader = member.status.leader();
    let mut input = PublishInput::Led(leader.borrow_and_update().is_some());
    let (id, mut ready) = (member.identity.member, false);
    loop {
        input = match machine.step(input) {
            PublishStep::Look => PublishInput::Listed(member.store().lists(id, &name, &urls)),
            PublishStep::Ask => {
                let request = Request::Publish(name.clone(), urls.clone());
                let result = member.calls().call(Call { caller: Caller::System, request }).await;
                if let Err(failure) = &result {
                    tracing::warn!("cannot publish this member's name yet: {failure}");
                } else if !ready && becomes_ready(&member).await {
                    ready = true;
                    // After `block_in_place`, this task could outlive the runtime's timers.
                    let (member, data_dir) = (Arc::clone(&member), config.data_dir.clone());
                    if spawn_blocking(move || record_start(&member, &data_dir)).await.is_err() {
                        return; // The member has stopped.
                    }
                    tracing::info!("published local member to cluster through raft");
                    announce::serving(&config);
                    tracing::info!(name, urls = urls.join(","), "ready to serve client requests");
                    supervisor.notify(systemd::READY);
                    supervisor.advance(Phase::Ready);
                }
                PublishInput::Answered(result.is_ok())
            }
            PublishStep::Wait(time) => tokio::select! {
                changed = leader.changed() => {
                    if changed.is_err() {
                        return; // The member has stopped.
                    }
                    PublishInput::Led(leader.borrow_and_update().is_some())
                }
                passed = wait(time) => PublishInput::Tick(passed),
            },
        };
    }
}

fn record_start(member: &Member, data_dir: &Path) {
    // The member has recovered, so delete any copy of a corrupted backend.
    quarantine::discard(&data_dir.join("member"));
    running::create(data_dir, &member.view.crashes);
}

/// Waits until the member is ready or stops. Retries while appends are paused or the queue is full.
async fn becomes_ready(member: &Member) -> bool {
    loop {
        match member.waiters.ready().await {
            Ok(()) => return true,
            Err(Unavailable::Stopped) => return false,
            Err(_) => sleep(TICK).await,
        }
    }
}

/// Transfers leadership to another member, if this one is the leader.
pub(crate) async fn resign(member: &Member) {
    let leads = || member.status.view().role == RoleKind::Leader;
    let mut machine = Resign::default();
    let request = Call { caller: Caller::System, request: Request::Resign };
    let calls = member.calls();
    let mut result = pin!(calls.call(request));
    let mut input = ResignInput::Told { leads: leads() };
    let resigned = loop {
        input = match machine.step(input) {
            ResignStep::Stop(resigned) => break resigned,
            // The request is sent when its future is first polled.
            ResignStep::Ask => ResignInput::Tick(Ticks(0)),
            ResignStep::Wait(time) => tokio::select! {
                biased;
                result = &mut result => ResignInput::Answered(result.map(drop).map_err(reason)),
                passed = wait(Some(time)) => ResignInput::Tick(passed),
            },
        };
    };
    match resigned {
        Resigned::Followed => {}              // This member was not the leader.
        Resigned::HandedOver if leads() => {} // There is no other member.
        Resigned::HandedOver => tracing::info!("transferred leadership"),
        Resigned::Refused(error) => tracing::warn!("stopping as leader: {error}"),
        Resigned::Late => {
            tracing::warn!("stopping as leader: leadership transfer timed out");
        }
    }
}

/// Sleeps for `time` and returns it. Never completes if it is `None`.
async fn wait(time: Option<Ticks>) -> Ticks {
    let Some(time) = time else { return pending().await };
    sleep(TICK * u32::try_from(time.0).unwrap_or(u32::MAX)).await;
    time
}

fn reason(failure: Failure) -> Unavailable {
    match failure {
        Failure::Unavailable(reason) => reason,
        Failure::Refused(rejection) => {
            unreachable!("a resignation never reaches the store: {rejection:?}")
        }
    }
}
