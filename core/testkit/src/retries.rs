//! Three retrying state machines, each run against peers that fail and recover at random.
//!
//! ```text
//!   cluster search       queries every peer; gives up only after five rounds with a response
//!   proxy stream         reopens at once, then backs off; fails only if its clients must know
//!   proxy registration   has its key whenever the cluster has been available for a while
//! ```

use quorate_core::proxy::{Registration, Reopening, Step, StreamEnd};
use quorate_core::random::Random;
use quorate_core::startup::{Search, SearchStep};
use quorate_core::types::{LeaseId, Ticks};

use crate::faults::one_in;
use crate::narration::NEW_RUN;

/// The maximum backoff, and the retry delay of a search or a registration.
const SECOND: Ticks = Ticks::from_millis(1000);

/// Runs all three.
pub fn world(seed: u64) {
    let mut random = Random::new(seed);
    search(&mut random);
    reopening(&mut random);
    registration(&mut random);
}

/// No peer lists the member. Some rounds reach no peer, and others reach several.
fn search(random: &mut Random) {
    let (peers, odds) = (1 + random.below(4) as usize, 1 + random.below(12));
    narrate!("{NEW_RUN}a new member searches for its cluster at {peers} peers");
    let mut search = Search::new(peers);
    let mut rounds_with_response = 0;
    while rounds_with_response < 5 {
        let mut has_response = false;
        for peer in 0..peers {
            narrate!("query peer {peer}");
            expect_eq!(search.step(), SearchStep::Ask(peer), "each peer is queried in each round");
            if one_in(random, odds) {
                has_response = true;
                narrate!("  the peer does not list the member");
                search.not_listed();
            }
        }
        rounds_with_response += u32::from(has_response);
        let end =
            if rounds_with_response < 5 { SearchStep::Pause(SECOND) } else { SearchStep::GiveUp };
        expect_eq!(
            search.step(),
            end,
            "the step after {rounds_with_response} rounds with a response"
        );
    }
}

fn reopening(random: &mut Random) {
    let (needs_leader, members) = (one_in(random, 2), 1 + random.below(5) as usize);
    let odds = 2 + random.below(60);
    narrate!("{NEW_RUN}a proxy stream to {members} members (requires a leader: {needs_leader})");
    let mut stream = Reopening::new(needs_leader);
    // The backoffs since the stream last worked, or failed for its clients.
    let mut pauses: Vec<Ticks> = Vec::new();
    for _ in 0..100 {
        if one_in(random, odds) {
            narrate!("the stream receives a response");
            stream.worked();
            pauses.clear();
        }
        let end = if one_in(random, 2 * odds) { StreamEnd::Refused } else { StreamEnd::Lost };
        // The first attempt may have gone to a member that had already failed.
        let is_over = end == StreamEnd::Refused || (needs_leader && pauses.len() > members);
        narrate!("the stream closes: {end:?}");
        let pause = stream.ended(end, members);
        expect_eq!(
            pause.is_none(),
            is_over,
            "whether it gives up on {end:?} at {members} members, after {pauses:?}"
        );
        let Some(pause) = pause else {
            pauses.clear();
            continue;
        };
        narrate!("  reopen after {pause:?}");
        let is_expected = match pauses.last() {
            None => pause == Ticks(0),
            Some(last) => pause == SECOND || (*last < pause && pause < SECOND),
        };
        assert!(is_expected, "a pause of {pause:?} after {pauses:?}");
        pauses.push(pause);
    }
}

/// The cluster's side of a proxy registration.
struct Registry {
    ttl: u64,
    /// The newest lease, its expiry time, and whether the key is attached to it.
    lease: LeaseId,
    expires_at: u64,
    has_key: bool,
    /// Until when the proxy may assume that the lease is alive; 0 once it has learned otherwise.
    promised: u64,
}

fn registration(random: &mut Random) {
    let (ttl, odds) = (200 + random.below(2000), 2 + random.below(20));
    let mut registry =
        Registry { ttl, lease: LeaseId(0), expires_at: 0, has_key: false, promised: 0 };
    let mut now = random.below(1000);
    narrate!("{NEW_RUN}a proxy registers with a TTL of {ttl} ticks");
    let mut proxy = Registration::new(Ticks(ttl), Ticks(now));
    // The consecutive successful calls since the last revocation, and the failures left in this
    // outage.
    let (mut successes, mut outage) = (0, 0);
    let mut due = now..=now;
    for _ in 0..100 {
        let (step, at) = proxy.next();
        let sent_at = now.max(at.0);
        narrate!("tick {sent_at}: {step:?}");
        assert!(due.contains(&sent_at), "{step:?} at {sent_at}, and not within {due:?}");
        now = sent_at + random.below(20);
        if outage == 0 && one_in(random, odds) {
            outage = 1 + random.below(2 * ttl / SECOND.0);
        } else if one_in(random, 4 * odds) {
            narrate!("  the lease is revoked");
            (registry.expires_at, successes) = (0, 0);
        }
        if outage > 0 {
            (outage, successes) = (outage - 1, 0);
            narrate!("  the request fails");
            proxy.failed(Ticks(now));
            due = now + SECOND.0..=now + SECOND.0;
            let needs_lease = now >= registry.promised;
            expect_eq!(
                proxy.next().0 == Step::Grant,
                needs_lease,
                "whether it requests a lease after {step:?} fails at {now}"
            );
            continue;
        }
        let was_there = registry.has_key && now < registry.expires_at;
        assert!(was_there || successes < 5, "no key after {successes} answers");
        registry.respond(step, &mut proxy, (sent_at, now));
        successes += 1;
        // Renewals are frequent enough to tolerate two losses, but not much more frequent.
        let renews = matches!(proxy.next().0, Step::Renew(_));
        due = if renews { sent_at + ttl / 4..=sent_at + ttl / 3 } else { now..=now };
    }
}

impl Registry {
    /// Handles a request, given its send and arrival times.
    fn respond(&mut self, step: Step, proxy: &mut Registration, (sent_at, now): (u64, u64)) {
        let (Step::Put(lease) | Step::Renew(lease)) = step else {
            assert!(sent_at >= self.promised, "a second lease beside one until {}", self.promised);
            (self.lease, self.has_key) = (LeaseId(self.lease.0 + 1), false);
            (self.expires_at, self.promised) = (now + self.ttl, sent_at + self.ttl);
            return proxy.granted(self.lease, Ticks(sent_at));
        };
        expect_eq!(lease, self.lease, "not the newest lease");
        expect_eq!(step == Step::Renew(lease), self.has_key, "the key is written once");
        if now >= self.expires_at {
            self.promised = 0;
            return proxy.lost(Ticks(now));
        }
        if self.has_key {
            (self.expires_at, self.promised) = (now + self.ttl, sent_at + self.ttl);
        }
        self.has_key = true;
        proxy.worked(Ticks(sent_at));
    }
}
