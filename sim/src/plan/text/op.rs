//! Prints and parses a client operation, which is one line of a plan.

use std::fmt;

use super::{Read, Words, number};
use crate::base::time::Span;
use crate::plan::UserChange;
use crate::plan::{
    Aspect, Compare, Delete, Filter, Keys, Lease, Only, Op, Operand, Put, PutLease, Range,
    Relation, Request, RevisionRef, Stream, Txn, TxnOp, Watch,
};

/// Displays a space and a keyword, if the flag is set.
struct Flag(bool, &'static str);

impl fmt::Display for Flag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 { write!(f, " {}", self.1) } else { Ok(()) }
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, client, think, request } = self;
        write!(f, "op {number} client {client} think {} {request}", Span(*think))
    }
}

impl Op {
    pub(super) fn read(number: u32, words: &mut Words<'_>) -> Read<Self> {
        words.expect("client")?;
        let client = words.number()?;
        let think = if words.flag("think") { words.span()? } else { 0 };
        Ok(Self { number, client, think, request: Request::read(words)? })
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put(put) => put.fmt(f),
            Self::Delete(delete) => delete.fmt(f),
            Self::Range(range) => range.fmt(f),
            Self::Txn(txn) => txn.fmt(f),
            Self::Compact { at, physical } => {
                write!(f, "compact {at}{}", Flag(*physical, "physical"))
            }
            Self::Grant { lease, ttl } => write!(f, "grant {lease} ttl {ttl}"),
            Self::Revoke(lease) => write!(f, "revoke {lease}"),
            Self::KeepAlive(lease) => write!(f, "keep-alive {lease}"),
            Self::Keep { lease, every, times } => {
                write!(f, "keep {lease} every {} times {times}", Span(*every))
            }
            Self::TimeToLive { lease, keys } => {
                write!(f, "time-to-live {lease}{}", Flag(*keys, "keys"))
            }
            Self::Leases => f.write_str("leases"),
            Self::Watch(watch) => watch.fmt(f),
            Self::Cancel(op) => write!(f, "cancel {op}"),
            Self::Progress(stream) => write!(f, "progress {stream}"),
            Self::Pace(stream, every) => write!(f, "pace {stream} {}", Span(*every)),
            Self::Close(stream) => write!(f, "close {stream}"),
            Self::MoveLeader(member) => write!(f, "move-leader {member}"),
            Self::LogIn => f.write_str("log-in"),
            Self::Users(change) => change.fmt(f),
        }
    }
}

impl Request {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        Ok(match words.word()? {
            "compact" => {
                Self::Compact { at: RevisionRef::read(words)?, physical: words.flag("physical") }
            }
            "grant" => Self::read_grant(words)?,
            "revoke" => Self::Revoke(Lease::read(words)?),
            "keep-alive" => Self::KeepAlive(Lease::read(words)?),
            "keep" => Self::read_keep(words)?,
            "time-to-live" => {
                Self::TimeToLive { lease: Lease::read(words)?, keys: words.flag("keys") }
            }
            "leases" => Self::Leases,
            "watch" => Self::Watch(Watch::read(words)?),
            "cancel" => Self::Cancel(words.number()?),
            "progress" => Self::Progress(Stream::read(words)?),
            "pace" => Self::Pace(Stream::read(words)?, words.span()?),
            "close" => Self::Close(Stream::read(words)?),
            "move-leader" => Self::MoveLeader(words.number()?),
            "log-in" => Self::LogIn,
            step => match UserChange::read(step, words)? {
                Some(change) => Self::Users(change),
                None => match TxnOp::read(step, words, 0)? {
                    TxnOp::Put(put) => Self::Put(put),
                    TxnOp::Delete(delete) => Self::Delete(delete),
                    TxnOp::Range(range) => Self::Range(range),
                    TxnOp::Txn(txn) => Self::Txn(txn),
                },
            },
        })
    }

    fn read_grant(words: &mut Words<'_>) -> Read<Self> {
        let lease = Lease::read(words)?;
        words.expect("ttl")?;
        Ok(Self::Grant { lease, ttl: words.number()? })
    }

    fn read_keep(words: &mut Words<'_>) -> Read<Self> {
        let lease = Lease::read(words)?;
        words.expect("every")?;
        let every = words.span()?;
        words.expect("times")?;
        Ok(Self::Keep { lease, every, times: words.number()? })
    }
}

impl fmt::Display for TxnOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put(put) => put.fmt(f),
            Self::Delete(delete) => delete.fmt(f),
            Self::Range(range) => range.fmt(f),
            Self::Txn(txn) => txn.fmt(f),
        }
    }
}

impl TxnOp {
    fn read(first: &str, words: &mut Words<'_>, depth: usize) -> Read<Self> {
        Ok(match first {
            "put" => Self::Put(Put::read(words)?),
            "delete" => Self::Delete(Delete { keys: Keys::read(words)?, prev: words.flag("prev") }),
            "range" => Self::Range(Range::read(words)?),
            "txn" => Self::Txn(Txn::read(words, depth + 1)?),
            other => return Err(format!("unknown operation {other}; see docs/plans.md")),
        })
    }
}

impl fmt::Display for Put {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "put k{}", self.key)?;
        match self.size {
            Some(size) => write!(f, " size {size}")?,
            None => f.write_str(" ignore-value")?,
        }
        match self.lease {
            PutLease::None => {}
            PutLease::Attach(lease) => write!(f, " lease {lease}")?,
            PutLease::Keep => f.write_str(" ignore-lease")?,
        }
        Flag(self.prev, "prev").fmt(f)
    }
}

impl Put {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        let key = key(words.word()?)?;
        let size = if words.flag("size") {
            Some(words.number()?)
        } else {
            (!words.flag("ignore-value")).then_some(0)
        };
        let lease = if words.flag("lease") {
            PutLease::Attach(Lease::read(words)?)
        } else if words.flag("ignore-lease") {
            PutLease::Keep
        } else {
            PutLease::None
        };
        Ok(Self { key, size, lease, prev: words.flag("prev") })
    }
}

impl fmt::Display for Delete {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "delete {}{}", self.keys, Flag(self.prev, "prev"))
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "range {}{}", self.keys, Flag(self.serializable, "serializable"))?;
        if self.limit > 0 {
            write!(f, " limit {}", self.limit)?;
        }
        if let Some(only) = self.only {
            write!(f, " {}", only.word())?;
        }
        self.at.map_or(Ok(()), |at| write!(f, " {at}"))
    }
}

impl Range {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        let keys = Keys::read(words)?;
        let serializable = words.flag("serializable");
        let limit = if words.flag("limit") { words.number()? } else { 0 };
        let only = words.optional(Only::ALL, Only::word);
        Ok(Self { keys, limit, at: RevisionRef::read_if_any(words)?, serializable, only })
    }
}

impl fmt::Display for Txn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("txn")?;
        for (index, compare) in self.compares.iter().enumerate() {
            write!(f, " {} {compare}", if index == 0 { "if" } else { "and" })?;
        }
        for (word, steps) in [("then", &self.success), ("else", &self.failure)] {
            for (index, step) in steps.iter().enumerate() {
                write!(f, " {} {step}", if index == 0 { word } else { ";" })?;
            }
        }
        f.write_str(" end")
    }
}

impl Txn {
    /// More than the server accepts, so that a plan can test its rejection.
    const MAX_DEPTH: usize = 64;

    fn read(words: &mut Words<'_>, depth: usize) -> Read<Self> {
        if depth > Self::MAX_DEPTH {
            return Err(format!("transactions can be nested at most {} deep", Self::MAX_DEPTH));
        }
        let mut txn = Self::default();
        let mut more = words.flag("if");
        while more {
            txn.compares.push(Compare::read(words)?);
            more = words.flag("and");
        }
        for (word, steps) in [("then", &mut txn.success), ("else", &mut txn.failure)] {
            let mut more = words.flag(word);
            while more {
                steps.push(TxnOp::read(words.word()?, words, depth)?);
                more = words.flag(";");
            }
        }
        words.expect("end")?;
        Ok(txn)
    }
}

impl fmt::Display for Compare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { aspect, keys, relation, operand } = self;
        write!(f, "{} {keys} {} {operand}", aspect.word(), relation.word())
    }
}

impl Compare {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        Ok(Self {
            aspect: words.choice(Aspect::ALL, |aspect| aspect.word())?,
            keys: Keys::read(words)?,
            relation: words.choice(Relation::ALL, |relation| relation.word())?,
            operand: Operand::read(words.word()?)?,
        })
    }
}

impl fmt::Display for Operand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Seen(0) => f.write_str("seen"),
            Self::Seen(more) => write!(f, "seen{more:+}"),
        }
    }
}

impl Operand {
    fn read(word: &str) -> Read<Self> {
        match word.strip_prefix("seen") {
            None => Ok(Self::Number(number(word)?)),
            Some("") => Ok(Self::Seen(0)),
            Some(more) => Ok(Self::Seen(number(more)?)),
        }
    }
}

impl fmt::Display for RevisionRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Back(by) => write!(f, "back {by}"),
            Self::Ahead(by) => write!(f, "ahead {by}"),
            Self::Tombstone(by) => write!(f, "tombstone {by}"),
            Self::Mark(by) => write!(f, "mark {by}"),
        }
    }
}

impl RevisionRef {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        let what = "expected a revision: back, ahead, tombstone or mark";
        Self::read_if_any(words)?.ok_or_else(|| what.to_owned())
    }

    fn read_if_any(words: &mut Words<'_>) -> Read<Option<Self>> {
        Ok(if words.flag("back") {
            Some(Self::Back(words.number()?))
        } else if words.flag("ahead") {
            Some(Self::Ahead(words.number()?))
        } else if words.flag("tombstone") {
            Some(Self::Tombstone(words.number()?))
        } else if words.flag("mark") {
            Some(Self::Mark(words.number()?))
        } else {
            None
        })
    }
}

impl fmt::Display for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "l{id}"),
            Self::Own => f.write_str("own"),
        }
    }
}

impl Lease {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        match words.word()? {
            "own" => Ok(Self::Own),
            word => {
                Ok(Self::Id(number(word.strip_prefix('l').ok_or("expected a lease such as l7")?)?))
            }
        }
    }
}

impl fmt::Display for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "watch {} {}", self.stream, self.keys)?;
        if let Some(from) = self.from {
            write!(f, " from {from}")?;
        }
        if let Some(id) = self.id {
            write!(f, " id {id}")?;
        }
        if let Some(without) = self.without {
            write!(f, " {}", without.word())?;
        }
        Flag(self.prev, "prev").fmt(f)?;
        Flag(self.fragment, "fragment").fmt(f)?;
        Flag(self.progress, "progress").fmt(f)
    }
}

impl Watch {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        Ok(Self {
            stream: Stream::read(words)?,
            keys: Keys::read(words)?,
            from: if words.flag("from") { Some(RevisionRef::read(words)?) } else { None },
            id: if words.flag("id") { Some(words.number()?) } else { None },
            without: words.optional(Filter::ALL, Filter::word),
            prev: words.flag("prev"),
            fragment: words.flag("fragment"),
            progress: words.flag("progress"),
        })
    }
}

impl fmt::Display for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}", self.0)
    }
}

impl Stream {
    fn read(words: &mut Words<'_>) -> Read<Self> {
        number(words.word()?.strip_prefix('s').ok_or("expected a stream such as s1")?).map(Self)
    }
}

impl fmt::Display for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(key) => write!(f, "k{key}"),
            Self::Span(first, end) => write!(f, "k{first}..k{end}"),
            Self::From(first) => write!(f, "k{first}.."),
        }
    }
}

impl Keys {
    pub(super) fn read(words: &mut Words<'_>) -> Read<Self> {
        let word = words.word()?;
        Ok(match word.split_once("..") {
            None => Self::One(key(word)?),
            Some((first, "")) => Self::From(key(first)?),
            Some((first, end)) => Self::Span(key(first)?, key(end)?),
        })
    }
}

fn key(word: &str) -> Read<u8> {
    number(word.strip_prefix('k').ok_or("expected a key such as k7")?)
}
