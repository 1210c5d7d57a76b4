//! The text of a fault. Each type's printer is next to its parser.

use std::fmt;

use super::{Read, Words, links, number};
use crate::base::time::Span;
use crate::plan::{
    Actor, Direction, DroppedMessage, Fault, FaultKind, Files, InFlight, MemberOp, Moment, Role,
    Target, Trigger, Who,
};

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "fault {} {} for {} {}", self.id, self.when, Span(self.lasts), self.what)
    }
}

impl Fault {
    pub(super) fn read(id: u32, words: &mut Words<'_>) -> Read<Self> {
        let when = Trigger::read(words)?;
        words.expect("for")?;
        Ok(Self { id, when, lasts: words.span()?, what: FaultKind::read(words)? })
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::At(at) => write!(f, "at {}", Span(*at)),
            Self::Nth { who, moment, nth, after } => {
                write!(f, "when {who} {} nth {nth} after {}", moment.word(), Span(*after))
            }
        }
    }
}

impl Trigger {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        if words.expect_one_of(&["at", "when"])? == 0 {
            return Ok(Self::At(words.span()?));
        }
        let who = Who::read(words.word()?)?;
        let moment = words.choice(Moment::ALL, |moment| moment.word())?;
        let nth = if words.flag("nth") { words.number()? } else { 1 };
        let after = if words.flag("after") { words.span()? } else { 0 };
        Ok(Self::Nth { who, moment, nth, after })
    }
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(member) => write!(f, "{member}"),
            Self::Leader => f.write_str("leader"),
            Self::Anyone => f.write_str("anyone"),
        }
    }
}

impl Who {
    fn read(word: &str) -> Read<Self> {
        match word {
            "leader" => Ok(Self::Leader),
            "anyone" => Ok(Self::Anyone),
            other => number(other).map(Self::Member).map_err(|_| {
                format!("found \"{other}\", expected a member's number, leader or anyone")
            }),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(member) => write!(f, "{member}"),
            Self::Leader => f.write_str("leader"),
            Self::It => f.write_str("it"),
            Self::All => f.write_str("all"),
        }
    }
}

impl Target {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        match words.word()? {
            "leader" => Ok(Self::Leader),
            "it" => Ok(Self::It),
            "all" => Ok(Self::All),
            other => number(other).map(Self::Member).map_err(|_| {
                format!(
                    "found \"{other}\", expected a member's number, leader, follower, it or all"
                )
            }),
        }
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Crash(target) => write!(f, "crash {target}"),
            Self::PowerLoss(target) => write!(f, "power-loss {target}"),
            Self::Stop(target) => write!(f, "stop {target}"),
            Self::Pause(target) => write!(f, "pause {target}"),
            Self::Stall(target, actor) => write!(f, "stall {target} {}", actor.word()),
            Self::SlowDisk(target, times) => write!(f, "slow-disk {target} {times}"),
            Self::FailingDisk(target) => write!(f, "failing-disk {target}"),
            Self::FullDisk(target) => write!(f, "full-disk {target}"),
            Self::LowDiskSpace(target) => write!(f, "low-disk-space {target}"),
            Self::Wipe(target) => write!(f, "wipe {target}"),
            Self::LoseBackend(target) => write!(f, "lose-backend {target}"),
            Self::OldCopy(target) => write!(f, "old-copy {target}"),
            Self::Corrupt(target, files) => write!(f, "corrupt {target} {}", files.word()),
            Self::Isolate { target, with, direction, in_flight } => {
                write!(f, "isolate {target} with {with} {} {}", direction.word(), in_flight.word())
            }
            Self::Cut(links, in_flight) => {
                write!(f, "cut {}", in_flight.word())?;
                links::write(f, links)
            }
            Self::CutRoles(links, in_flight) => {
                write!(f, "cut {}", in_flight.word())?;
                links::write(f, links)
            }
            Self::Loss(target, rate) => write!(f, "loss {target} {rate}"),
            Self::Duplicate(target, rate) => write!(f, "duplicate {target} {rate}"),
            Self::Reorder(target, rate, by) => write!(f, "reorder {target} {rate} {}", Span(*by)),
            Self::Delay(target, rate, by) => write!(f, "delay {target} {rate} {}", Span(*by)),
            Self::Undialable(target) => write!(f, "undialable {target}"),
            Self::AddressChange(target) => write!(f, "address-change {target}"),
            Self::OneWay(target) => write!(f, "one-way {target}"),
            Self::IdleConnections(target) => write!(f, "idle-connections {target}"),
            Self::Drift(target, ppm) => write!(f, "drift {target} {ppm}"),
            Self::Jump(target, by) => write!(f, "jump {target} {by}"),
            Self::Members(target, op) => write!(f, "members {target} {}", op.word()),
            Self::Timeout(target) => write!(f, "timeout {target}"),
            Self::Drop(DroppedMessage { link: (from, to), sent }) => {
                write!(f, "drop {from}>{to}")?;
                sent.map_or(Ok(()), |(at, nth)| write!(f, " sent {} nth {nth}", Span(at)))
            }
            Self::OnFollower(nth, kind) => {
                let text = kind.to_string();
                let (name, arguments) = text.split_once(" it").unwrap_or((&text, ""));
                write!(f, "{name} {}{arguments}", Role::Follower(*nth))
            }
        }
    }
}

impl FaultKind {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        let mut ahead = Words(words.0.clone());
        let name = ahead.word()?;
        match ahead.word().and_then(Role::read) {
            Ok(Role::Follower(nth)) if name != "cut" => {
                let line = format!("{name} it {}", ahead.rest());
                *words = ahead;
                let mut words = Words(line.split_whitespace());
                let kind = Self::read_plain(&mut words)?;
                words.end().map(|()| Self::OnFollower(nth, Box::new(kind)))
            }
            _ => Self::read_plain(words),
        }
    }

    fn read_plain(words: &mut Words<'_>) -> Read<Self> {
        Ok(match words.word()? {
            "crash" => Self::Crash(Target::read(words)?),
            "power-loss" => Self::PowerLoss(Target::read(words)?),
            "stop" => Self::Stop(Target::read(words)?),
            "pause" => Self::Pause(Target::read(words)?),
            "stall" => {
                Self::Stall(Target::read(words)?, words.choice(Actor::ALL, |actor| actor.word())?)
            }
            "slow-disk" => Self::SlowDisk(Target::read(words)?, words.number()?),
            "failing-disk" => Self::FailingDisk(Target::read(words)?),
            "full-disk" => Self::FullDisk(Target::read(words)?),
            "low-disk-space" => Self::LowDiskSpace(Target::read(words)?),
            "wipe" => Self::Wipe(Target::read(words)?),
            "lose-backend" => Self::LoseBackend(Target::read(words)?),
            "old-copy" => Self::OldCopy(Target::read(words)?),
            "corrupt" => {
                Self::Corrupt(Target::read(words)?, words.choice(Files::ALL, |files| files.word())?)
            }
            "isolate" => Self::read_isolate(words)?,
            "cut" => {
                let in_flight = words.choice(InFlight::ALL, |in_flight| in_flight.word())?;
                let links = links::read(words)?;
                match Role::numbered(&links) {
                    Some(numbers) => Self::Cut(numbers, in_flight),
                    None => Self::CutRoles(links, in_flight),
                }
            }
            "loss" => Self::Loss(Target::read(words)?, words.rate()?),
            "duplicate" => Self::Duplicate(Target::read(words)?, words.rate()?),
            "reorder" => Self::Reorder(Target::read(words)?, words.rate()?, words.span()?),
            "delay" => Self::Delay(Target::read(words)?, words.rate()?, words.span()?),
            "undialable" => Self::Undialable(Target::read(words)?),
            "address-change" => Self::AddressChange(Target::read(words)?),
            "one-way" => Self::OneWay(Target::read(words)?),
            "idle-connections" => Self::IdleConnections(Target::read(words)?),
            "drift" => Self::Drift(Target::read(words)?, words.rate()?),
            "jump" => Self::Jump(Target::read(words)?, words.offset()?),
            "members" => {
                Self::Members(Target::read(words)?, words.choice(MemberOp::ALL, |op| op.word())?)
            }
            "timeout" => Self::Timeout(Target::read(words)?),
            "drop" => Self::read_drop(words)?,
            other => return Err(format!("unknown fault {other}; see docs/plans.md")),
        })
    }

    fn read_drop(words: &mut Words<'_>) -> Read<Self> {
        let (from, to) = words.word()?.split_once('>').ok_or("expected a link such as 1>2")?;
        let mut message = DroppedMessage { link: (number(from)?, number(to)?), sent: None };
        if words.flag("sent") {
            let at = words.span()?;
            message.sent = Some((at, if words.flag("nth") { words.number()? } else { 1 }));
        }
        Ok(Self::Drop(message))
    }

    fn read_isolate(words: &mut Words<'_>) -> Read<Self> {
        let target = Target::read(words)?;
        let with = if words.flag("with") { words.number()? } else { 0 };
        let direction = words.optional(Direction::ALL, Direction::word).unwrap_or(Direction::Both);
        let in_flight = words.optional(InFlight::ALL, InFlight::word).unwrap_or(InFlight::Drops);
        Ok(Self::Isolate { target, with, direction, in_flight })
    }
}
