//! Token expiry, compared with a table of last-use times.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::api::{Login, TokenId};
use quorate_core::random::Random;
use quorate_core::tokens::Tokens;
use quorate_core::types::Ticks;

/// A token expires after this many ticks of inactivity.
const TTL: u64 = 3000;

/// Runs one seed, in which clients authenticate and use their tokens at random intervals.
pub fn world(seed: u64) {
    let mut random = Random::new(seed);
    let mut tokens = Tokens::new(Ticks(TTL));
    let (mut now, mut used) = (0, BTreeMap::new());
    for _ in 0..200 {
        let user = random.below(5) as u8;
        let token = TokenId([user; 32]);
        match random.below(8) {
            0 => {
                let login = Login { user: Arc::from(user.to_string()), revision: Some(now) };
                narrate!("tick {now}: user {user} authenticates");
                tokens.learn([(token, login)]);
                used.insert(user, (now, now));
            }
            1..4 => {
                let passed = random.below(TTL / 2);
                now += passed;
                narrate!("time advances to tick {now}");
                tokens.tick(Ticks(passed));
            }
            _ => {
                let known = used.get_mut(&user).filter(|(_, last)| now < *last + TTL);
                narrate!("tick {now}: user {user} presents its token");
                let found = tokens.authenticate(&token);
                let since = known.map(|(since, last)| {
                    *last = now;
                    *since
                });
                expect_eq!(
                    found.and_then(|login| login.revision),
                    since,
                    "seed {seed}: the token's auth revision at {now}"
                );
            }
        }
    }
}
