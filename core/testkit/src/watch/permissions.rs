//! Watchers whose users gain and lose permissions, on a hub that lags its store (AU-6, AU-7).
//!
//! ```text
//!   store: puts, grants, revocations --+--> inbox --any number at a time--> hub --> streams
//!   clients: new watchers -------------+
//! ```
//! A new watcher is authorized against the store's current state. It then receives every put of its
//! key, and is canceled when its user loses read permission. The hub may skip a revocation that has
//! already been reversed, because the user can then read the whole history anyway.

use std::collections::{BTreeSet, VecDeque};

use quorate_core::api::etcdserverpb::WatchCreateRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::api::{Login, Subject};
use quorate_core::random::Random;
use quorate_core::watch::{Hub, Settings, StreamId, WatchInput, Watching};

use crate::store::auth::{
    add_role, add_user, allow, certificate, checked, disable, enable, forbid, give, take,
};
use crate::store::harness::{Node, pick, put};
use crate::watch::harness::SETTINGS;

const USERS: [&str; 2] = ["ann", "bob"];
const ROLES: [&str; 2] = ["dev", "ops"];
const KEYS: [&str; 2] = ["a", "b"];

type Pairs = BTreeSet<(&'static str, &'static str)>;

/// The reference model of read permissions.
struct Rights {
    are_checked: bool,
    roles_of_users: Pairs,
    keys_of_roles: Pairs,
}

/// One watcher, on a stream of its own.
#[derive(Debug, Default)]
struct Watcher {
    user: &'static str,
    key: &'static str,
    /// Whether the hub has processed its create request.
    has_begun: bool,
    /// The puts of its key since then: in total, and up to the last time that its user had
    /// permission.
    puts: usize,
    readable: usize,
    has_lacked_right: bool,
    heard: usize,
    has_ended: bool,
}

struct World {
    random: Random,
    node: Node,
    rights: Rights,
    hub: Watching,
    inbox: VecDeque<WatchInput>,
    watchers: Vec<Watcher>,
}

impl Rights {
    fn permit(&self, watcher: &Watcher) -> bool {
        let gives = |role| {
            self.roles_of_users.contains(&(watcher.user, role))
                && self.keys_of_roles.contains(&(role, watcher.key))
        };
        !self.are_checked || ROLES.into_iter().any(gives)
    }

    /// Toggles a role, a permission or auth itself. Returns the equivalent command.
    fn change(&mut self, random: &mut Random) -> Action {
        let [user, role, key] = [USERS, ROLES, KEYS].map(|names| *pick(random, &names));
        let turn = |pairs: &mut Pairs, pair| !pairs.remove(&pair) && pairs.insert(pair);
        let (is_on, on, off) = match random.below(9) {
            0..4 => {
                (turn(&mut self.roles_of_users, (user, role)), give(user, role), take(user, role))
            }
            4..8 => (
                turn(&mut self.keys_of_roles, (role, key)),
                allow(role, 0, key, ""),
                forbid(role, key, ""),
            ),
            _ => {
                self.are_checked ^= true;
                (self.are_checked, enable(), disable())
            }
        };
        if is_on { on } else { off }
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let node = checked();
        let (roles_of_users, keys_of_roles) = (Pairs::from([("ann", "dev")]), Pairs::new());
        let settings = Settings { queue: 1 << 20, ..SETTINGS };
        let mut world = Self {
            random: Random::new(seed),
            hub: Watching::new(Hub::new(settings, node.store.revision(), 0)),
            node,
            rights: Rights { are_checked: true, roles_of_users, keys_of_roles },
            inbox: VecDeque::new(),
            watchers: Vec::new(),
        };
        world.apply(add_user("bob"));
        world.apply(add_role("ops"));
        world
    }

    /// Applies a command, and notifies the hub as the apply thread does.
    fn apply(&mut self, action: Action) {
        let effects = self.node.run_as(certificate("root"), action);
        let (changes, revision) = (effects.events, self.node.store.revision());
        self.inbox.extend(effects.auth.then(|| WatchInput::auth(&self.node.store)));
        if !changes.is_empty() {
            self.inbox.push_back(WatchInput::Published { changes, revision, compacted: 0 });
        }
    }

    fn put(&mut self) {
        let key = *pick(&mut self.random, &KEYS);
        self.apply(Action::Put(put(key, "")));
        let hears = |it: &&mut Watcher| it.has_begun && it.key == key;
        self.watchers.iter_mut().filter(hears).for_each(|watcher| watcher.puts += 1);
        self.note_rights();
    }

    fn change_rights(&mut self) {
        let change = self.rights.change(&mut self.random);
        self.apply(change);
        self.note_rights();
    }

    fn note_rights(&mut self) {
        for watcher in self.watchers.iter_mut().filter(|it| it.has_begun) {
            match self.rights.permit(watcher) {
                true => watcher.readable = watcher.puts,
                false => watcher.has_lacked_right = true,
            }
        }
    }

    fn watch(&mut self) {
        let [user, key] = [USERS, KEYS].map(|names| *pick(&mut self.random, &names));
        let stream = StreamId(self.watchers.len() as u64);
        narrate!("{user} watches {key} on {stream}");
        let subject = Subject::User(Login { user: user.into(), revision: None });
        let request = WatchCreateRequest { key: key.into(), ..Default::default() };
        self.inbox.push_back(WatchInput::Open { stream, needs_leader: false, subject });
        self.inbox.push_back(WatchInput::Create(stream, request));
        self.watchers.push(Watcher { user, key, ..Watcher::default() });
    }

    /// Passes a limited number of queued inputs to the hub.
    fn drain(&mut self, most: usize) {
        let mut inputs: VecDeque<_> = self.inbox.drain(..most.min(self.inbox.len())).collect();
        for input in &inputs {
            narrate!("hub: {input}");
            if let WatchInput::Create(stream, _) = input {
                self.watchers[stream.0 as usize].has_begun = true;
            }
        }
        self.note_rights();
        for (stream, message) in self.hub.drain(&mut inputs, &self.node.store).messages {
            narrate!("  -> {stream}: {message}");
            let watcher = &mut self.watchers[stream.0 as usize];
            watcher.heard += message.segments().len();
            watcher.has_ended |= message.head().canceled;
            assert!(watcher.heard <= watcher.readable, "unauthorized events: {watcher:?}");
            assert!(
                watcher.has_lacked_right || !watcher.has_ended,
                "wrongly canceled: {watcher:?}"
            );
        }
    }
}

/// Runs one seed. Returns how many watchers received events and were then canceled.
pub fn world(seed: u64) -> usize {
    let mut world = World::new(seed);
    for _ in 0..60 {
        match world.random.below(10) {
            0..2 => world.put(),
            2..6 => world.change_rights(),
            6..8 => world.watch(),
            _ => {
                let most = world.random.below(12) as usize;
                world.drain(most);
            }
        }
    }
    world.drain(usize::MAX);
    for watcher in world.watchers.iter().filter(|it| !it.has_ended) {
        assert!(world.rights.permit(watcher) && watcher.heard == watcher.puts, "{watcher:?}");
    }
    world.watchers.iter().filter(|it| it.heard > 0 && it.has_ended).count()
}
