//! Translates formats 1 and 2, in which every setting is a number. Format 1 is a subset of format 2.
//!
//! The result is format 3, except that a setting which still exists has its current name.

use std::collections::BTreeMap;

use super::{Upgraded, current_setting, format3, renamed};
use crate::base::time::{Micros, Span, TICK};
use crate::plan::Settings;
use crate::plan::text::parser::{Source, Statement, message};
use crate::plan::text::words::{Read, Words};

/// The flag in `oddities` that enables tiny value caches. The lower bits are a level.
const TINY_CACHES: u64 = 4;
/// The value of `recent` that 0 stands for with tiny value caches.
const TINY_RECENT_CHANGES: u64 = 100;

/// The values of `availability-check`, in the order of `disturbance`.
const DISTURBANCES: [&str; 6] = [
    "off",
    "transfer",
    "leader-power-loss",
    "lost-forwards",
    "mute-transferee",
    "lost-mixed-forwards",
];

/// What the number of a setting means. An omitted one is 0, unless it is required.
#[derive(Clone, Copy)]
enum Kind {
    Number,
    /// A number, where 0 stands for 1.
    Positive,
    /// A number, where 0 stands for the default of format 3.
    Limit,
    /// A number that has the default of format 3 if it is omitted.
    RequiredNumber,
    Time,
    /// A time, where 0 stands for one tick.
    Ticks,
    /// A time that has the default of format 3 if it is omitted.
    RequiredTime,
    /// 0 is off, and 1 is on.
    Switch,
}

/// The settings that have no single successor.
const COMPOSITE: [&str; 4] = ["connections", "oddities", "disturbance", "only-clients"];

/// The other settings, and their successors.
const SETTINGS: &[(&str, &str, Kind)] = &[
    ("seed", "seed", Kind::Number),
    ("members", "members", Kind::RequiredNumber),
    ("duration", "duration", Kind::RequiredTime),
    ("heartbeat", "heartbeat-interval", Kind::RequiredTime),
    ("election", "election-timeout", Kind::RequiredTime),
    ("latency", "latency", Kind::Time),
    ("jitter", "jitter", Kind::Time),
    ("service", "scheduling-delay", Kind::Time),
    ("disk-write", "disk-write-latency", Kind::Time),
    ("disk-sync", "fsync-latency", Kind::Time),
    ("segment", "wal-segment-bytes", Kind::RequiredNumber),
    ("discard", "compaction-batch", Kind::Number),
    ("tail", "trailing-entries", Kind::Number),
    ("loaded", "cached-entries", Kind::Limit),
    ("window", "max-inflight-bytes", Kind::Limit),
    ("in-flight", "max-inflight-appends", Kind::Limit),
    ("snapshot-repeats", "max-chunk-timeouts", Kind::Limit),
    ("applying", "max-applying-entries", Kind::Limit),
    ("arrears", "catch-up-bytes", Kind::Limit),
    ("part", "snapshot-chunk-bytes", Kind::Number),
    ("store-every", "backend-batch-interval", Kind::RequiredTime),
    ("store-sync", "backend-sync-interval", Kind::RequiredTime),
    ("sweep", "compaction-batch-limit", Kind::Positive),
    ("sweep-pause", "compaction-sleep-interval", Kind::RequiredTime),
    ("page", "range-step-keys", Kind::RequiredNumber),
    ("lease-checkpoint", "lease-checkpoint-interval", Kind::Ticks),
    ("long-lease", "expiry-check-ttl", Kind::Number),
    ("watch-queue", "watch-queue-bytes", Kind::RequiredNumber),
    ("watch-message", "watch-response-bytes", Kind::Number),
    ("watch-fragment", "watch-fragment-bytes", Kind::Number),
    ("watch-fetch", "watch-fetch-changes", Kind::Number),
    ("watch-cohort", "watchers-per-step", Kind::RequiredNumber),
    ("watch-backlog", "watch-backlog-bytes", Kind::Limit),
    ("hub-turn", "watch-hub-delay", Kind::Time),
    ("hub-messages", "watch-responses-per-step", Kind::Limit),
    ("v2-events", "v2-history-events", Kind::Limit),
    ("v2-bytes", "v2-history-bytes", Kind::Limit),
    ("recent", "recent-changes", Kind::Number),
    ("progress", "watch-progress-interval", Kind::Ticks),
    ("clients", "clients", Kind::RequiredNumber),
    ("patience", "client-timeout", Kind::RequiredTime),
    ("keeper-pace", "keep-alive-read-delay", Kind::Time),
    ("moves", "client-failover", Kind::Switch),
    ("race", "catchup-check", Kind::Switch),
    ("undialled", "undialable-member", Kind::Number),
    ("dead-addresses", "dead-peer-urls", Kind::Number),
    ("founding", "bootstrap", Kind::Switch),
    ("inbox", "peer-inbox-bytes", Kind::Limit),
    ("call-bytes", "pending-request-bytes", Kind::Limit),
    ("publishes", "publish-attributes", Kind::Switch),
    ("crowd", "batching-threshold", Kind::Number),
    ("users", "auth", Kind::Switch),
    ("former", "old-release-member", Kind::Limit),
    ("quota", "quota-bytes", Kind::Limit),
    ("history-kept", "auto-compaction-retention", Kind::Time),
    ("comparison", "corrupt-check-interval", Kind::Time),
    ("backups", "backups", Kind::Switch),
    ("reserve", "spare-machines", Kind::Number),
    ("older", "old-release-count", Kind::Limit),
    ("lock-clients", "lock-clients", Kind::Number),
    ("unfenced", "unfenced-writes", Kind::Switch),
    ("locks-again", "repeated-lock-requests", Kind::Switch),
    ("versions", "downgrade-interval", Kind::Time),
    ("v2-keys", "v2-requests", Kind::Switch),
    ("calm", "require-success", Kind::Switch),
    ("hiccups", "thread-stall-rate", Kind::Number),
    ("forwards", "forward-dedup-window", Kind::Limit),
    ("field-reads", "range-probe-every", Kind::Number),
    ("spoiled-parts", "corrupt-chunk-every", Kind::Number),
    ("observers", "election-observers", Kind::Number),
    ("read-pause", "range-step-delay", Kind::Time),
    ("led-streams", "require-leader-every", Kind::Number),
    ("late-answers", "late-responses", Kind::Switch),
    ("new-tokens", "token-probes", Kind::Switch),
    ("insists", "retry-auth-changes", Kind::Switch),
    ("small-worlds", "small-worlds", Kind::Switch),
    ("bandwidth", "bandwidth", Kind::Number),
    ("parts-in-flight", "max-inflight-chunks", Kind::Limit),
    ("unapplied", "max-unapplied-bytes", Kind::Limit),
];

#[derive(Default)]
struct Translator<'a> {
    /// The last line of each setting, and its value.
    written: BTreeMap<&'a str, (Source<'a>, u64)>,
    result: Upgraded<'a>,
}

pub(super) fn upgrade<'a>(lines: &[Source<'a>]) -> Read<Upgraded<'a>> {
    let mut translator = Translator::default();
    for source in lines {
        translator.read(*source).map_err(|reason| message(*source, &reason))?;
    }
    for (old, new, kind) in SETTINGS {
        translator.translate(old, new, *kind);
    }
    translator.translate_composites();
    translator.translate_oddities();
    Ok(translator.result)
}

/// Says what has become of a setting of this format.
pub(super) fn explain(keyword: &str) -> Option<String> {
    if COMPOSITE.contains(&keyword) {
        return Some(
            "this setting no longer exists; docs/plans.md lists its successors".to_owned(),
        );
    }
    let (_, new, _) = SETTINGS.iter().find(|(old, ..)| *old == keyword)?;
    format3::explain(new).or_else(|| Some(renamed(keyword, new)))
}

impl<'a> Translator<'a> {
    fn read(&mut self, source: Source<'a>) -> Read<()> {
        let mut words = Words(source.1.split_whitespace());
        let keyword = words.word()?;
        if matches!(keyword, "fault" | "op" | "expect") {
            self.result.statements.push(Statement::written(source));
            return Ok(());
        }
        let value = match SETTINGS.iter().find(|(old, ..)| *old == keyword) {
            Some((_, _, Kind::Time | Kind::Ticks | Kind::RequiredTime)) => words.span()?,
            None if !COMPOSITE.contains(&keyword) => {
                return Err("unknown setting in format 2".to_owned());
            }
            Some(_) | None => words.number()?,
        };
        if let Some(((earlier, _), _)) = self.written.insert(keyword, (source, value)) {
            self.warn(keyword, &format!("line {earlier} has already set {keyword}"));
        }
        words.end()
    }

    fn translate(&mut self, old: &str, new: &str, kind: Kind) {
        let value = self.value(old);
        match kind {
            Kind::RequiredNumber | Kind::RequiredTime if !self.written.contains_key(old) => {}
            Kind::Limit if value == 0 => {}
            Kind::Number if old == "recent" && value == 0 && self.has_tiny_caches() => {
                self.set_number(old, new, TINY_RECENT_CHANGES);
            }
            Kind::Number | Kind::Limit | Kind::RequiredNumber => self.set_number(old, new, value),
            Kind::Positive => self.set_number(old, new, value.max(1)),
            Kind::Ticks if value == 0 => self.set_time(old, new, TICK),
            Kind::Time | Kind::Ticks | Kind::RequiredTime => self.set_time(old, new, value),
            Kind::Switch => {
                if value > 1 {
                    self.warn(old, "runs as 1");
                }
                self.set_switch(old, new, value > 0);
            }
        }
    }

    fn translate_composites(&mut self) {
        let connections = self.value("connections");
        self.set_switch("connections", "peer-connections", connections >= 1);
        self.set_switch("connections", "fast-failover", connections >= 2);
        self.set_switch("connections", "rejecting-firewalls", connections >= 2);
        self.set_switch("only-clients", "background-requests", self.value("only-clients") == 0);
        self.set_switch("calm", "small-request-queues", self.value("calm") == 0);
        let disturbance = usize::try_from(self.value("disturbance")).ok();
        let check = disturbance.and_then(|index| DISTURBANCES.get(index)).unwrap_or(&"transfer");
        self.set("disturbance", "availability-check", check);
        for line in ["lose-any-backend off", "load-threads 0", "disk-reports off"] {
            self.result.statements.push(Statement { source: None, text: line.to_owned() });
        }
    }

    fn translate_oddities(&mut self) {
        let level = self.value("oddities") % TINY_CACHES;
        for (new, min_level) in [
            ("invalid-requests", 1),
            ("learner-reads", 1),
            ("revision-retention", 1),
            ("duplicate-downgrades", 1),
            ("common-value-prefixes", 2),
            ("nearly-full-disks", 2),
            ("mixed-read-txns", 2),
            ("repeated-txn-keys", 3),
            ("feature-levels", 3),
        ] {
            self.set_switch("oddities", new, level >= min_level);
        }
        self.set_switch("oddities", "manual-alarms", level >= 1 && self.value("quota") > 0);
        if level < 3 {
            self.set_switch("oddities", "compaction-hashes", false);
        }
        if self.has_tiny_caches() {
            self.set_switch("oddities", "slow-loads", self.value("calm") == 0);
            for new in [
                "value-cache-bytes",
                "apply-step-keys",
                "eager-response-bytes",
                "inline-value-bytes",
            ] {
                self.set("oddities", new, "random");
            }
        } else {
            self.set_switch("oddities", "value-cache", false);
        }
    }

    fn value(&self, old: &str) -> u64 {
        self.written.get(old).map_or(0, |(_, value)| *value)
    }

    fn has_tiny_caches(&self) -> bool {
        self.value("oddities") >= TINY_CACHES
    }

    fn set_switch(&mut self, old: &str, new: &str, is_on: bool) {
        self.set(old, new, if is_on { "on" } else { "off" });
    }

    fn set_number(&mut self, old: &str, new: &str, value: u64) {
        let text = value.to_string();
        // The next step warns of `recent 0`, and a wrong size of the cluster has always been an error.
        let is_left_to_others = matches!((old, value), ("recent", 0) | ("members" | "clients", _));
        match check_range(new, &text) {
            Err(reason) if !is_left_to_others => self.warn_of_default(old, new, &reason),
            Ok(()) | Err(_) => self.set(old, new, &text),
        }
    }

    fn set_time(&mut self, old: &str, new: &str, time: Micros) {
        let text = Span(time).to_string();
        let Err(reason) = check_range(new, &text) else { return self.set(old, new, &text) };
        let rounded = Span((time / TICK).max(1) * TICK).to_string();
        if check_range(new, &rounded).is_ok() {
            self.warn(old, &format!("runs as {rounded}"));
            self.set(old, new, &rounded);
        } else {
            self.warn_of_default(old, new, &reason);
        }
    }

    /// Adds a statement that stems from the setting `old`.
    fn set(&mut self, old: &str, new: &str, value: &str) {
        let source = self.written.get(old).map(|(source, _)| *source);
        self.result.statements.push(Statement { source, text: format!("{new} {value}") });
    }

    fn warn_of_default(&mut self, old: &str, new: &str, reason: &str) {
        self.warn(old, &format!("{reason}, so {new} has its default"));
    }

    fn warn(&mut self, old: &str, reason: &str) {
        let warning = self.written.get(old).map(|(source, _)| message(*source, reason));
        self.result.warnings.extend(warning);
    }
}

/// Fails if the setting still exists, and cannot have this value.
fn check_range(keyword: &str, value: &str) -> Read<()> {
    let Some(setting) = current_setting(keyword) else { return Ok(()) };
    (setting.parse)(&mut Settings::default(), value)
}
