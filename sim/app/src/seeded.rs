//! The faults that come from the seed.
//!
//! The members together, each client, and compactions have a sequence of their own, in which calm
//! periods and faults alternate. Frequent faults could starve a correct application, which would
//! look like a hang, so none begins in every second minute.
//!
//! Each seed has its own pace and omits some kinds of faults, because one kind can mask another.

use std::time::Duration;

use quorate_sim::base::keyed_rng::KeyedRng;

use crate::aimed::Aim;
use crate::cluster::MEMBERS;
use crate::runtime::sleep;
use crate::{ClientId, Fault, Member, Sim};

/// No fault begins in every second one.
pub(crate) const MINUTE: Duration = Duration::from_secs(60);
/// The longest calm period of a sequence is one of these.
pub(crate) const MAX_CALM_MILLIS: [u64; 3] = [1_000, 4_000, 16_000];
/// The longest duration of a fault is one of these.
const MAX_FAULT_MILLIS: [u64; 3] = [200, 2_000, 8_000];
/// A seed loses one of these shares of responses, in millionths.
const LOSS_PPM: [u32; 4] = [0, 0, 10_000, 100_000];
/// The share of seeds that use a kind of fault, in millionths.
const KIND_PPM: u32 = 750_000;
const CLOCK_RATES: [f64; 4] = [0.5, 0.9, 1.1, 2.0];

pub(crate) async fn disturb_members(sim: Sim) {
    let kinds = |rng: KeyedRng| {
        let any = Member::Number(rng.named("number").below(MEMBERS as u64) as u8 + 1);
        let member =
            pick(rng.named("member"), &[Member::Leader, Member::Leader, any, any, Member::All]);
        let rate = pick(rng.named("rate"), &CLOCK_RATES);
        // With aimed faults, no lease expires before its TTL.
        let rate = if sim.0.aim.get().is_some() && rate > 1.0 { 0.75 } else { rate };
        vec![Fault::Crash(member), Fault::Partition(member), Fault::ClockSkew(member, rate)]
    };
    alternate(&sim, KeyedRng::new(sim.seed(), "member faults"), kinds).await;
}

pub(crate) async fn disturb_client(sim: Sim, client: ClientId) {
    let mut kinds = vec![Fault::CutOff(client), Fault::Disconnect(client)];
    kinds.extend(sim.0.injector.may_pause(client).then_some(Fault::Pause(client)));
    let kinds = |_| if sim.0.injector.is_running(client) { kinds.clone() } else { Vec::new() };
    alternate(&sim, KeyedRng::new(sim.seed(), "client faults").of(client.0 as u64), kinds).await;
}

pub(crate) async fn compact(sim: Sim) {
    let rng = KeyedRng::new(sim.seed(), "compactions");
    let mut round = 0;
    while rng.happens(KIND_PPM) && stay_calm(&sim, rng, round).await {
        if sim.allows(rng.of(round)) {
            sim.record_fault(Some(rng.of(round)), format_args!("compact the history"));
            sim.try_compact(0).await;
        }
        round += 1;
    }
}

/// Whether the response that `rng` identifies is lost.
pub(crate) fn loses_response(sim: &Sim, rng: KeyedRng) -> bool {
    sim.has_seeded_faults()
        && !is_calm(sim)
        && sim.allows(rng)
        && rng.happens(pick(KeyedRng::new(sim.seed(), "lost responses"), &LOSS_PPM))
}

/// Injects one of `kinds` after each calm period, until there are none.
pub(crate) async fn alternate(
    sim: &Sim,
    sequence: KeyedRng,
    kinds: impl Fn(KeyedRng) -> Vec<Fault>,
) {
    let mut round = 0;
    while stay_calm(sim, sequence, round).await {
        let rng = sequence.of(round);
        let is_used = |kind| sequence.named("uses").of(kind).happens(KIND_PPM);
        let used = (0..).zip(kinds(rng)).filter_map(|(kind, fault)| is_used(kind).then_some(fault));
        let used: Vec<Fault> = used.collect();
        if used.is_empty() {
            return;
        }
        let max = pick(rng.named("scale"), &MAX_FAULT_MILLIS);
        let lasts = Duration::from_millis(1 + rng.named("lasts").below(max));
        if sim.allows(rng) {
            sim.inject_as(Some(rng), pick(rng.named("kind"), &used), lasts);
        }
        sleep(lasts).await;
        round += 1;
    }
}

/// Waits for a calm period to pass. Returns whether seeded faults continue.
pub(crate) async fn stay_calm(sim: &Sim, sequence: KeyedRng, round: u64) -> bool {
    let max = pick(sequence.named("pace"), &MAX_CALM_MILLIS);
    // The first fault often comes early, so that it also reaches a test of a few requests.
    let max = if round == 0 { max >> sequence.named("early").below(8) } else { max };
    sleep(Duration::from_millis(sequence.of(round).named("calm").below(max))).await;
    while is_calm(sim) {
        sleep(Duration::from_secs(1)).await;
    }
    sim.has_seeded_faults()
}

/// Returns the time until the next calm minute begins.
pub(crate) fn until_calm_minute(sim: &Sim) -> Duration {
    let now = sim.fault_clock();
    MINUTE * ((now.div_duration_f64(MINUTE) as u32 + 1) | 1) - now
}

/// Whether no fault may begin now.
pub(crate) fn is_calm(sim: &Sim) -> bool {
    sim.fault_clock().as_secs() / MINUTE.as_secs() % 2 == 1
        || sim.0.aim.get().is_some_and(Aim::awaits_expiry)
}

pub(crate) fn pick<T: Copy>(rng: KeyedRng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}
