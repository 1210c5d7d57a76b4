//! The text of a plan: one thing per line, words between blanks, remarks after `#`.
//!
//! Writing and reading of each type stand next to each other, so that nobody changes only one of
//! them.

mod expect;
pub(crate) mod numbers;
mod op;
mod users;

use std::fmt;
use std::str::{FromStr, SplitWhitespace};

use self::numbers::Numbers;
use crate::base::time::Micros;
use crate::base::time::Span;
use crate::plan::types::{
    Actor, Direction, Fault, FaultKind, Files, InFlight, MemberOp, Moment, Op, Plan, Settings,
    Target, Trigger, VERSION, Who,
};

/// Why a text is not a plan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlanError(String);

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for PlanError {}

/// The words of one line, taken from the front.
pub(super) struct Words<'a>(SplitWhitespace<'a>);

pub(super) type Read<T> = Result<T, String>;

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "quorate plan {VERSION}")?;
        for setting in self.settings.differences(&Settings::DEFAULT) {
            writeln!(f, "{} {}", setting.keyword(), (setting.print)(&self.settings))?;
        }
        self.faults.iter().try_for_each(|fault| writeln!(f, "{fault}"))?;
        self.ops.iter().try_for_each(|op| writeln!(f, "{op}"))?;
        self.expect.fmt(f)
    }
}

impl FromStr for Plan {
    type Err = PlanError;

    fn from_str(text: &str) -> Result<Self, PlanError> {
        let (mut plan, mut numbers) = (Self::default(), Numbers::default());
        let mut lines = text.lines().enumerate().filter_map(|(at, line)| {
            let line = line.split('#').next().unwrap_or_default().trim();
            (!line.is_empty()).then_some((at + 1, line))
        });
        let head = lines.next().and_then(|(_, line)| line.strip_prefix("quorate plan "));
        // All that version 1 can express means the same in version 2.
        if head
            .and_then(|version| version.parse::<u32>().ok())
            .is_none_or(|it| it == 0 || it > VERSION)
        {
            let why = format!("a plan must begin with the line \"quorate plan {VERSION}\"");
            return Err(PlanError(why));
        }
        for (at, line) in lines {
            plan.read_line(line, (head != Some("3")).then_some(&mut numbers))
                .map_err(|why| PlanError(format!("line {at}: {why}: {line}")))?;
        }
        if head != Some("3") {
            plan.settings = numbers.decode();
        }
        plan.check().map_err(PlanError)?;
        Ok(plan)
    }
}

impl Plan {
    fn read_line(&mut self, line: &str, numbers: Option<&mut Numbers>) -> Read<()> {
        let mut words = Words(line.split_whitespace());
        match words.word()? {
            "fault" => self.faults.push(Fault::read(&mut words)?),
            "op" => self.ops.push(Op::read(&mut words)?),
            "expect" => self.expect.read(&mut words)?,
            name => match numbers {
                Some(numbers) => numbers.read(name, &mut words)?,
                None => self.settings.read(name, &mut words)?,
            },
        }
        words.end()
    }

    /// Checks what a run relies on.
    pub(crate) fn check(&self) -> Read<()> {
        let settings = &self.settings;
        if settings.machines() > 9 || settings.members > 7 {
            return Err("the maximum is 7 members, or 9 including the reserve".to_owned());
        }
        if settings.clients > 32 || !settings.wal_segment_bytes.is_multiple_of(512) {
            return Err(
                "the maximum is 32 clients, and segment must be a multiple of the sector size"
                    .to_owned(),
            );
        }
        if settings.undialable_member > settings.members {
            return Err("the undialable member is not in this cluster".to_owned());
        }
        let without_client = |op: &&Op| u64::from(op.client) >= settings.clients;
        self.ops.iter().find(without_client).map_or(Ok(()), |op| {
            Err(format!("op {} names a client that does not exist", op.number))
        })
    }
}

impl Settings {
    fn read(&mut self, name: &str, words: &mut Words<'_>) -> Read<()> {
        let setting = Self::ALL.iter().find(|it| it.keyword() == name).ok_or("unknown setting")?;
        (setting.parse)(self, words.word()?)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "fault {} {} for {} {}", self.id, self.when, Span(self.lasts), self.what)
    }
}

impl Fault {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        let id = words.number()?;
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
        words.expect("nth")?;
        let nth = words.number()?;
        words.expect("after")?;
        Ok(Self::Nth { who, moment, nth, after: words.span()? })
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
            member => Ok(Self::Member(number(member)?)),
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
            member => Ok(Self::Member(number(member)?)),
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
            Self::Wipe(target) => write!(f, "wipe {target}"),
            Self::LoseStore(target) => write!(f, "lose-store {target}"),
            Self::OldCopy(target) => write!(f, "old-copy {target}"),
            Self::Rot(target, files) => write!(f, "rot {target} {}", files.word()),
            Self::Isolate { target, with, direction, in_flight } => {
                write!(f, "isolate {target} with {with} {} {}", direction.word(), in_flight.word())
            }
            Self::Cut(links, in_flight) => {
                write!(f, "cut {}", in_flight.word())?;
                links.iter().try_for_each(|(from, to)| write!(f, " {from}>{to}"))
            }
            Self::Loss(target, rate) => write!(f, "loss {target} {rate}"),
            Self::Duplicate(target, rate) => write!(f, "duplicate {target} {rate}"),
            Self::Reorder(target, rate, by) => write!(f, "reorder {target} {rate} {}", Span(*by)),
            Self::Delay(target, rate, by) => write!(f, "delay {target} {rate} {}", Span(*by)),
            Self::Undialled(target) => write!(f, "undialled {target}"),
            Self::Moved(target) => write!(f, "moved {target}"),
            Self::OneWay(target) => write!(f, "one-way {target}"),
            Self::Strangers(target) => write!(f, "strangers {target}"),
            Self::Drift(target, ppm) => write!(f, "drift {target} {ppm}"),
            Self::Jump(target, by) => write!(f, "jump {target} {by}"),
            Self::Members(target, op) => write!(f, "members {target} {}", op.word()),
        }
    }
}

impl FaultKind {
    fn read(words: &mut Words<'_>) -> Read<Self> {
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
            "wipe" => Self::Wipe(Target::read(words)?),
            "lose-store" => Self::LoseStore(Target::read(words)?),
            "old-copy" => Self::OldCopy(Target::read(words)?),
            "rot" => {
                Self::Rot(Target::read(words)?, words.choice(Files::ALL, |files| files.word())?)
            }
            "isolate" => Self::read_isolate(words)?,
            "cut" => {
                let in_flight = words.choice(InFlight::ALL, |in_flight| in_flight.word())?;
                Self::Cut(words.links()?, in_flight)
            }
            "loss" => Self::Loss(Target::read(words)?, words.number()?),
            "duplicate" => Self::Duplicate(Target::read(words)?, words.number()?),
            "reorder" => Self::Reorder(Target::read(words)?, words.number()?, words.span()?),
            "delay" => Self::Delay(Target::read(words)?, words.number()?, words.span()?),
            "undialled" => Self::Undialled(Target::read(words)?),
            "moved" => Self::Moved(Target::read(words)?),
            "one-way" => Self::OneWay(Target::read(words)?),
            "strangers" => Self::Strangers(Target::read(words)?),
            "drift" => Self::Drift(Target::read(words)?, words.number()?),
            "jump" => Self::Jump(Target::read(words)?, words.number()?),
            "members" => {
                Self::Members(Target::read(words)?, words.choice(MemberOp::ALL, |op| op.word())?)
            }
            other => return Err(format!("unknown fault {other}")),
        })
    }

    fn read_isolate(words: &mut Words<'_>) -> Read<Self> {
        let target = Target::read(words)?;
        words.expect("with")?;
        let with = words.number()?;
        let direction = words.choice(Direction::ALL, |direction| direction.word())?;
        let in_flight = words.choice(InFlight::ALL, |in_flight| in_flight.word())?;
        Ok(Self::Isolate { target, with, direction, in_flight })
    }
}

impl<'a> Words<'a> {
    pub(super) fn word(&mut self) -> Read<&'a str> {
        self.0.next().ok_or_else(|| "unexpected end of line".to_owned())
    }

    fn end(&mut self) -> Read<()> {
        self.0.next().map_or(Ok(()), |word| Err(format!("unexpected \"{word}\"")))
    }

    pub(super) fn expect(&mut self, word: &str) -> Read<()> {
        self.expect_one_of(&[word]).map(drop)
    }

    pub(super) fn expect_one_of(&mut self, choices: &[&str]) -> Read<usize> {
        let word = self.word()?;
        let place = choices.iter().position(|choice| *choice == word);
        place.ok_or_else(|| format!("found \"{word}\", expected {}", choices.join(" or ")))
    }

    pub(super) fn choice<T: Copy>(
        &mut self,
        all: &[T],
        name: impl Fn(T) -> &'static str,
    ) -> Read<T> {
        let word = self.word()?;
        let found = all.iter().copied().find(|each| name(*each) == word);
        found.ok_or_else(|| format!("unknown word \"{word}\""))
    }

    /// Takes the next word if it is this one, and returns whether it is.
    fn flag(&mut self, word: &str) -> bool {
        let mut ahead = self.0.clone();
        let found = ahead.next() == Some(word);
        if found {
            self.0 = ahead;
        }
        found
    }

    /// The rest of the line.
    pub(super) fn rest(&mut self) -> String {
        self.0.by_ref().collect::<Vec<_>>().join(" ")
    }

    pub(super) fn number<T: FromStr>(&mut self) -> Read<T> {
        number(self.word()?)
    }

    fn span(&mut self) -> Read<Micros> {
        self.word()?.parse().map(|Span(span)| span)
    }

    fn links(&mut self) -> Read<Vec<(u8, u8)>> {
        let mut links = Vec::new();
        for word in self.0.by_ref() {
            let (from, to) = word.split_once('>').ok_or("expected a link such as 1>2")?;
            links.push((number(from)?, number(to)?));
        }
        Ok(links)
    }
}

pub(super) fn number<T: FromStr>(word: &str) -> Read<T> {
    word.parse().map_err(|_| format!("\"{word}\" is not a number in the valid range"))
}
