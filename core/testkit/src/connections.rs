//! The limits on connections, compared with a list of the open ones.

use quorate_core::limits::{Connections, Shares};
use quorate_core::link::TimeoutScale;
use quorate_core::random::Random;
use quorate_core::types::Ticks;

const HANDSHAKE_TIMEOUT: Ticks = Ticks::from_millis(10_000);
/// For the WAL, snapshots, journals, listeners, outgoing connections and the runtime.
const OTHER_DESCRIPTORS: usize = 50;

struct Open {
    number: u64,
    deadline: Option<u64>,
}

/// Runs one seed, on the client port or on the peer port.
pub(crate) fn world(seed: u64) {
    let mut random = Random::new(seed);
    check_shares(100 + (1 << random.below(16)) + random.below(100) as usize);
    let (share, is_peer_port) = (1 + random.below(6) as usize, random.below(2) == 0);
    narrate!("the {} port admits {share}", if is_peer_port { "peer" } else { "client" });
    let mut connections = if is_peer_port {
        Connections::of_members(share, TimeoutScale::default())
    } else {
        Connections::of_clients(share)
    };
    let (mut open, mut now) = (Vec::<Open>::new(), 0);
    for _ in 0..100 {
        let any = random.below(2 * share as u64) as usize;
        match random.below(6) {
            0 | 1 if any < open.len() => {
                narrate!("connection {} closes", open[any].number);
                connections.leave(open.remove(any).number);
            }
            2 if any < open.len() => {
                narrate!("connection {} starts a long request", open[any].number);
                connections.exempt_from_timeout(open[any].number);
                open[any].deadline = None;
            }
            3 => {
                let elapsed = HANDSHAKE_TIMEOUT.0 / (1 + random.below(4));
                now += elapsed;
                narrate!("time advances to tick {now}");
                let expired = open.extract_if(.., |it| it.deadline.is_some_and(|at| at <= now));
                let expired = Vec::from_iter(expired.map(|it| it.number));
                expect_eq!(connections.tick(Ticks(elapsed)), expired, "the connections to close");
            }
            _ => {
                narrate!("a connection arrives");
                let (entered, is_full) = (connections.enter(), open.len() == share);
                expect_eq!(entered.is_ok(), is_peer_port || !is_full, "whether it is admitted");
                let Ok(entered) = entered else { continue };
                let oldest = if is_full { Some(open.remove(0).number) } else { None };
                expect_eq!(entered.instead_of, oldest, "the connection that it evicts");
                let deadline = is_peer_port.then_some(now + HANDSHAKE_TIMEOUT.0);
                open.push(Open { number: entered.number, deadline });
            }
        }
        expect_eq!(connections.open(), open.len(), "the number of open connections");
    }
}

fn check_shares(limit: usize) {
    narrate!("the process may have {limit} file descriptors");
    match Shares::of(limit) {
        Ok(shares) => {
            let tables = shares.cached_tables() + shares.table_reads() + shares.unmerged_tables();
            let used = OTHER_DESCRIPTORS + tables + shares.members + shares.clients;
            expect_eq!(used, limit, "the descriptors of all shares");
        }
        Err(error) => {
            let is_enough = limit < error.enough && Shares::of(error.enough).is_ok();
            assert!(is_enough, "the advice to raise the limit to {} does not work", error.enough);
        }
    }
}
