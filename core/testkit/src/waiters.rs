//! A member's waiting calls, completed and canceled in any order, and compared with a plain list.

use std::collections::BTreeMap;

use quorate_core::api::Unavailable;
use quorate_core::member::Input;
use quorate_core::random::Random;
use quorate_core::request::RequestOutcome;
use quorate_core::router::{WaitLimits, Waiters};
use quorate_core::types::{NodeId, RequestId};

const LIMITS: WaitLimits = WaitLimits { calls: 5, bytes: 100 };

/// The size of each waiting call, or `None` if it waits for the member to be ready.
type List = BTreeMap<RequestId, Option<usize>>;

/// Checks that a call is accepted exactly if it fits the limits, and that each call that is not
/// canceled gets one response, even on shutdown.
pub fn world(seed: u64) {
    let (mut random, mut list) = (Random::new(seed), List::new());
    let mut waiters = Waiters::new(NodeId(1), 1, LIMITS);
    let Some(Input::Request(catch_up, _)) = waiters.catch_up() else { panic!("it is not ready") };
    for _ in 0..random.below(80) {
        let any = list.keys().nth(random.below(5) as usize).copied();
        match (random.below(12), any) {
            (0, _) if !waiters.is_ready() => {
                let responses = settle(&mut waiters, catch_up, RequestOutcome::Readable);
                let early = list.extract_if(.., |_, bytes| bytes.is_none());
                expect_eq!(
                    responses,
                    early.map(|(id, _)| (id, RequestOutcome::Ready)).collect::<Vec<_>>(),
                    "the responses once the member is ready"
                );
            }
            (1..4, Some(id)) => {
                narrate!("request {id} is canceled");
                expect_eq!(
                    waiters.take(id),
                    list.remove(&id).map(drop),
                    "the call that waits for {id}"
                );
            }
            (4..7, Some(id)) if list[&id].is_some() => {
                expect_eq!(
                    settle(&mut waiters, id, RequestOutcome::Moved),
                    [(id, RequestOutcome::Moved)],
                    "the responses to {id}"
                );
                expect_eq!(settle(&mut waiters, id, RequestOutcome::Moved), [], "a second answer");
                list.remove(&id);
            }
            (roll, _) => {
                let is_early = roll % 2 == 0 && !waiters.is_ready();
                arrive(&mut waiters, &mut list, (!is_early).then(|| 20 * random.below(4) as usize));
            }
        }
    }
    narrate!("the member stops");
    expect_eq!(waiters.stop().count(), list.len(), "the calls that a shutdown fails");
    let late = waiters.id();
    expect_eq!(waiters.wait(late, 0, ()), Err(Unavailable::Stopped), "a call after shutdown");
}

fn arrive(waiters: &mut Waiters<()>, list: &mut List, bytes: Option<usize>) {
    let taken: usize = list.values().chain([&bytes]).flatten().sum();
    let fits = list.len() < LIMITS.calls && taken <= LIMITS.bytes;
    narrate!("a request arrives {}", bytes.map_or("early".into(), |it| format!("with {it} bytes")));
    let waits = match bytes {
        None => waiters.wait_until_ready(()),
        Some(bytes) => {
            let id = waiters.id();
            waiters.wait(id, bytes, ()).map(|()| id)
        }
    };
    expect_eq!(waits.is_ok(), fits, "whether {bytes:?} is admitted beside {list:?}");
    list.extend(waits.map(|id| (id, bytes)));
}

fn settle(
    waiters: &mut Waiters<()>,
    id: RequestId,
    response: RequestOutcome,
) -> Vec<(RequestId, RequestOutcome)> {
    let mut responses = Vec::new();
    narrate!("request {id} completes: {response:?}");
    waiters.settle([(id, response)], |id, (), response| responses.push((id, response)));
    responses
}
