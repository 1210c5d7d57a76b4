//! The numbers of a run: sizes, speeds, and what there is besides the clients.
//!
//! Each is a line of a plan. One that a stored plan lacks is 0, which leaves the run as it was.
//!
//! Not here: which values a seed draws (`generator/mod.rs`).

macro_rules! settings {
    ($($(#[doc = $doc:literal])+ $field:ident $name:literal $unit:ident,)+) => {
        /// The numbers of a run that are neither faults nor operations.
        #[derive(Clone, PartialEq, Eq, Debug, Default)]
        pub struct Settings {
            $($(#[doc = $doc])+ pub $field: u64,)+
        }

        impl Settings {
            /// Each setting: its name, its unit, its value.
            pub(crate) fn each(&self) -> Vec<(&'static str, Unit, u64)> {
                vec![$(($name, Unit::$unit, self.$field),)+]
            }

            /// The value of the setting of this name, and its unit.
            pub(crate) fn value_mut(&mut self, name: &str) -> Option<(&mut u64, Unit)> {
                match name {
                    $($name => Some((&mut self.$field, Unit::$unit)),)+
                    _ => None,
                }
            }
        }
    };
}

settings! {
    /// Decides everything that is random in the run.
    seed "seed" Number,
    /// How many members found the cluster: 1 to 7.
    members "members" Number,
    /// How long things may go wrong.
    duration "duration" Span,
    /// The time between two heartbeats of a leader.
    heartbeat "heartbeat" Span,
    /// Silence after which a member may campaign.
    election "election" Span,
    /// The shortest time that a message takes.
    latency "latency" Span,
    /// How much longer a message may take.
    jitter "jitter" Span,
    /// How long an actor takes until it handles what is in its inbox.
    service "service" Span,
    /// The shortest file operation.
    disk_write "disk-write" Span,
    /// The shortest sync; one in fifty takes ten times as long.
    disk_sync "disk-sync" Span,
    /// Bytes of a log segment.
    segment "segment" Number,
    /// How many entries the log discards at once, at least.
    discard "discard" Number,
    /// Applied entries that stay in the log for followers that are behind.
    tail "tail" Number,
    /// Applied entries that all members hold, and whose commands stay in memory; 0: as many as in a real
    /// member.
    loaded "loaded" Number,
    /// Bytes of entries that may be in flight to a follower; 0: as many as in a real member.
    window "window" Number,
    /// Appends that may be in flight to a follower; 0: as many as in a real member.
    in_flight "in-flight" Number,
    /// Timeouts without an answer to a part, after which its snapshot is given up; 0: as many as in a real
    /// member.
    repeats "snapshot-repeats" Number,
    /// Committed entries that wait in the store at a time; 0: as many as in a real member.
    applying "applying" Number,
    /// Bytes of the log that stay for a follower that catches up behind a snapshot; 0: as many as
    /// in a real member.
    retention "arrears" Number,
    /// Bytes of rows in a part of a snapshot.
    part "part" Number,
    /// How long applied rows wait before they are written to the durable copy of the store.
    store_every "store-every" Span,
    /// How often the durable copy is synced at most.
    store_sync "store-sync" Span,
    /// How many changes one step looks at when it removes what was compacted.
    sweep "sweep" Number,
    /// The pause between two such steps.
    sweep_pause "sweep-pause" Span,
    /// Keys that a range reads in one step.
    page "page" Number,
    /// The time between two checkpoints of long leases.
    checkpoint "lease-checkpoint" Span,
    /// TTL in seconds of a lease that must end after the faults although the leader keeps changing;
    /// 0: there is none.
    long_lease "long-lease" Number,
    /// Bytes that may wait in a stream before its watchers count as lagging.
    watch_queue "watch-queue" Number,
    /// Bytes after which no further revision is added to a watch message.
    watch_message "watch-message" Number,
    /// Bytes from which on a watch message is sent in fragments to those who want that.
    watch_fragment "watch-fragment" Number,
    /// Changes that are read from the history in one step for unsynced watchers.
    watch_fetch "watch-fetch" Number,
    /// Unsynced watchers that are served in one step.
    watch_cohort "watch-cohort" Number,
    /// Bytes of changes that may wait for the hub of the watchers; 0: as many as in a real member.
    watch_backlog "watch-backlog" Number,
    /// How long the hub takes for a turn, until the faults end; 0: as long as every other actor.
    hub_turn "hub-turn" Span,
    /// Messages after which the hub ends its turn; 0: as many as in a real member.
    hub_messages "hub-messages" Number,
    /// Events of API version 2 that are kept for those who wait; 0: as many as in a real member.
    v2_events "v2-events" Number,
    /// Bytes that these may have; 0: as many as in a real member.
    v2_bytes "v2-bytes" Number,
    /// The last changes whose replaced pairs stay in memory; 0: all pairs do.
    recent "recent" Number,
    /// The time between two rounds of progress messages.
    progress "progress" Span,
    /// How many clients there are.
    clients "clients" Number,
    /// How long a client waits for an answer.
    patience "patience" Span,
    /// How long clients take to read an answer when they renew leases over a stream, until the
    /// faults end; 0: they renew by single calls.
    keeper_pace "keeper-pace" Span,
    /// Whether a client that failed tries the next member: 1 or 0.
    moves "moves" Number,
    /// Whether, after the faults, a follower that was cut off must catch up while others write: 1
    /// or 0.
    catch_up "race" Number,
    /// Whether members must dial each other: 1 or 0. If not, all are always connected. With 2, they
    /// also use refused redials for fast failover, and `cut drops` resets connections and refuses new ones.
    connections "connections" Number,
    /// The member that nobody can ever dial, counted from 1; 0: all can be.
    undialled "undialled" Number,
    /// How many addresses of each member lead nowhere, before the one that does not.
    dead_addresses "dead-addresses" Number,
    /// Whether the cluster is founded during the run, by members that start one after the other: 1
    /// or 0.
    founding "founding" Number,
    /// Bytes of messages that may wait in a member; 0: as many as in a real one.
    inbox "inbox" Number,
    /// Bytes of calls that may wait in a member; 0: as many as one likes.
    call_bytes "call-bytes" Number,
    /// Whether members publish their name and URLs after each start: 1 or 0.
    publishes "publishes" Number,
    /// How many requests must wait before proposals are held back to be sent together; 0: they are
    /// never held back.
    crowd "crowd" Number,
    /// Whether clients are users with rights: 1 or 0.
    users "users" Number,
    /// The member that runs the former release until it is killed, counted from 1; 0: none does.
    former "former" Number,
    /// Bytes that a member may store before it raises an alarm; 0: it never does.
    quota "quota" Number,
    /// How old history gets before the leader compacts it; 0: it never does that by itself.
    history_kept "history-kept" Span,
    /// How often the leader compares the members' keys; 0: never.
    comparison "comparison" Span,
    /// Whether members are backed up all the time: 1 or 0.
    backups "backups" Number,
    /// How many further machines can become members.
    reserve "reserve" Number,
    /// How many founders, the last ones, run the former release until they are killed.
    older "older" Number,
    /// How many further clients take locks.
    lock_clients "lock-clients" Number,
    /// Whether these write without looking at the number of their lock: 1 or 0.
    unfenced "unfenced" Number,
    /// Whether they ask again for locks that they hold or wait for: 1 or 0.
    locks_again "locks-again" Number,
    /// How often an operator asks for a downgrade, while members run different releases; 0: all run the
    /// same one.
    versions "versions" Span,
    /// Whether operators use keys of API version 2: 1 or 0.
    v2_keys "v2-keys" Number,
    /// Whether nothing goes wrong, and every call must succeed: 1 or 0.
    calm "calm" Number,
    /// Whether nobody but the clients of the plan asks anything: 1 or 0. Else health checks and others do, too.
    only_clients "only-clients" Number,
    /// How many turns of all parts of a process come late, in a million.
    hiccups "hiccups" Number,
    /// Forwarded requests of a member that the leader remembers; 0: as many as a real one.
    forwards "forwards" Number,
    /// One in so many calls is accompanied by a read that uses every field; 0: none is.
    field_reads "field-reads" Number,
    /// How, after the faults, members are disturbed while the others must not notice: 1 to 5 as in
    /// `invariants/liveness/disturbance.rs`, or 0.
    disturbance "disturbance" Number,
    /// Until the faults end, one in so many parts of snapshots is spoiled by its sender; 0: none is.
    spoiled "spoiled-parts" Number,
    /// How many further clients observe the elections of those that take locks.
    observers "observers" Number,
    /// How long a call waits between two steps at its member, until the faults end.
    read_pause "read-pause" Span,
    /// The client of one in so many watch streams needs a leader; 0: none does.
    led_streams "led-streams" Number,
    /// Whether some ask for what cannot be, and others count the history that is kept: 1 or 0. With 2, the
    /// seed may also give values a long common prefix, nearly fill disks in a plan with a quota, and choose any range
    /// of a read-only transaction as its only linearizable one. With 3, transactions also put and delete the same key,
    /// and members remember the hashes of compactions. Adding 4 to any of these gives members tiny value caches,
    /// slow or failing backend reads, and tiny apply steps.
    oddities "oddities" Number,
    /// Whether answers of the leader to a process also reach the next process of that member: 1 or 0.
    late_answers "late-answers" Number,
    /// Whether the token of each log-in is used at once at all other members: 1 or 0.
    new_tokens "new-tokens" Number,
    /// Whether a change of users and roles is asked for again until it is answered: 1 or 0.
    insists "insists" Number,
    /// Whether parts of the core are also tried alone, in small worlds of their own: 1 or 0.
    small_worlds "small-worlds" Number,
    /// Bytes that a link carries in a second, also after the faults; 0: any number.
    bandwidth "bandwidth" Number,
    /// Parts of a snapshot that may be in flight to a follower; 0: as many as in a real member.
    parts_in_flight "parts-in-flight" Number,
    /// Bytes of committed commands that may wait for a store before its member takes no more; 0: as many as in a
    /// real member.
    unapplied "unapplied" Number,
}

/// The flag in `oddities` that enables value caches. The released struct cannot gain a field.
pub(crate) const VALUE_CACHES: u64 = 4;

impl Settings {
    /// How many machines there are: those of the members that found the cluster come first.
    #[must_use]
    pub const fn machines(&self) -> usize {
        (self.members + self.reserve) as usize
    }

    /// Whether the run has the fast failover and the rejecting firewalls that `connections 2` adds.
    pub(crate) const fn has_fast_failover(&self) -> bool {
        self.connections >= 2
    }

    /// The level of `oddities`, without the flag for value caches.
    pub(crate) const fn oddity_level(&self) -> u64 {
        self.oddities % VALUE_CACHES
    }

    /// Whether members evict current values and apply entries in steps.
    pub(crate) const fn has_value_caches(&self) -> bool {
        self.oddities >= VALUE_CACHES
    }

    /// Whether the run has the variations that `oddities 2` adds.
    pub(crate) const fn has_extended_oddities(&self) -> bool {
        self.oddity_level() >= 2
    }

    /// Whether the run has the repeated keys and compaction hashes that `oddities 3` adds.
    pub(crate) const fn has_latest_features(&self) -> bool {
        self.oddity_level() >= 3
    }
}

/// How a setting is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unit {
    Number,
    Span,
}
