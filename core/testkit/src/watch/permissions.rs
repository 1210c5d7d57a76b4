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
use quorate_core::watch::{Hub, Settings, StreamId, WatchActor, WatchInput};

use crate::store::auth::{
    add_role, add_user, certificate, disable, enable, grant_permission, grant_role,
    revoke_permission, revoke_role, with_auth_enabled,
};
use crate::store::harness::{Node, pick, put};
use crate::watch::harness::SETTINGS;

const USERS: [&str; 2] = ["ann", "bob"];
const ROLES: [&str; 2] = ["dev", "ops"];
const KEYS: [&str; 2] = ["a", "b"];

type Pairs = BTreeSet<(&'static str, &'static str)>;

/// The reference model of read permissions.
struct Permissions {
    auth_enabled: bool,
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
    has_lacked_permission: bool,
    received: usize,
    is_canceled: bool,
}

struct World {
    random: Random,
    node: Node,
    permissions: Permissions,
    hub: WatchActor,
    inbox: VecDeque<WatchInput>,
    watchers: Vec<Watcher>,
}

impl Permissions {
    fn permit(&self, watcher: &Watcher) -> bool {
        let grants = |role| {
            self.roles_of_users.contains(&(watcher.user, role))
                && self.keys_of_roles.contains(&(role, watcher.key))
        };
        !self.auth_enabled || ROLES.into_iter().any(grants)
    }

    /// Toggles a role, a permission or auth itself. Returns the equivalent command.
    fn change(&mut self, random: &mut Random) -> Action {
        let [user, role, key] = [USERS, ROLES, KEYS].map(|names| *pick(random, &names));
        let toggle = |pairs: &mut Pairs, pair| !pairs.remove(&pair) && pairs.insert(pair);
        let (is_on, on, off) = match random.below(9) {
            0..4 => (
                toggle(&mut self.roles_of_users, (user, role)),
                grant_role(user, role),
                revoke_role(user, role),
            ),
            4..8 => (
                toggle(&mut self.keys_of_roles, (role, key)),
                grant_permission(role, 0, key, ""),
                revoke_permission(role, key, ""),
            ),
            _ => {
                self.auth_enabled ^= true;
                (self.auth_enabled, enable(), disable())
            }
        };
        if is_on { on } else { off }
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let node = with_auth_enabled();
        let (roles_of_users, keys_of_roles) = (Pairs::from([("ann", "dev")]), Pairs::new());
        let settings = Settings { queue: 1 << 20, ..SETTINGS };
        let mut world = Self {
            random: Random::new(seed),
            hub: WatchActor::new(Hub::new(settings, node.store.revision(), 0)),
            node,
            permissions: Permissions { auth_enabled: true, roles_of_users, keys_of_roles },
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
        let watches_key = |it: &&mut Watcher| it.has_begun && it.key == key;
        self.watchers.iter_mut().filter(watches_key).for_each(|watcher| watcher.puts += 1);
        self.update_watchers();
    }

    fn change_permissions(&mut self) {
        let change = self.permissions.change(&mut self.random);
        self.apply(change);
        self.update_watchers();
    }

    fn update_watchers(&mut self) {
        for watcher in self.watchers.iter_mut().filter(|it| it.has_begun) {
            match self.permissions.permit(watcher) {
                true => watcher.readable = watcher.puts,
                false => watcher.has_lacked_permission = true,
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
    fn drain(&mut self, limit: usize) {
        let mut inputs: VecDeque<_> = self.inbox.drain(..limit.min(self.inbox.len())).collect();
        for input in &inputs {
            narrate!("hub: {input}");
            if let WatchInput::Create(stream, _) = input {
                self.watchers[stream.0 as usize].has_begun = true;
            }
        }
        self.update_watchers();
        for (stream, message) in self.hub.drain(&mut inputs, &self.node.store).messages {
            narrate!("  -> {stream}: {message}");
            let watcher = &mut self.watchers[stream.0 as usize];
            watcher.received += message.segments().len();
            watcher.is_canceled |= message.head().canceled;
            assert!(watcher.received <= watcher.readable, "unauthorized events: {watcher:?}");
            assert!(
                watcher.has_lacked_permission || !watcher.is_canceled,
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
            2..6 => world.change_permissions(),
            6..8 => world.watch(),
            _ => {
                let limit = world.random.below(12) as usize;
                world.drain(limit);
            }
        }
    }
    world.drain(usize::MAX);
    for watcher in world.watchers.iter().filter(|it| !it.is_canceled) {
        assert!(
            world.permissions.permit(watcher) && watcher.received == watcher.puts,
            "a watcher lacks its permission, or has missed events: {watcher:?}"
        );
    }
    world.watchers.iter().filter(|it| it.received > 0 && it.is_canceled).count()
}
