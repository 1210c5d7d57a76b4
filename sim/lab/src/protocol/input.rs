//! The lines that the lab writes to a node.

use std::fmt;
use std::rc::Rc;

use serde_json::json;

use super::{Json, LOG_LIMIT, Millis, NodeId};
use crate::stage::Stage;

const VERSION: u64 = 1;

#[derive(Clone, Debug)]
pub(crate) enum Input {
    Start {
        stage: Stage,
        id: NodeId,
        nodes: NodeId,
        seed: u64,
        disk: Json,
    },
    Timer(String),
    Message(Message),
    Written(u64),
    /// These two exist only with ordered links.
    Connected(NodeId),
    Disconnected(NodeId),
    /// `number` names the request in reports, and is the same for its retries.
    Request {
        id: u64,
        number: u64,
        client: u64,
        seq: u64,
        operation: Operation,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub from: NodeId,
    pub to: NodeId,
    pub body: Json,
    // The recipient does not see the rest.
    pub label: Option<Rc<str>>,
    pub sent: Millis,
    pub stamp: Stamp,
    /// The number of its connection, with ordered links.
    pub connection: u64,
}

/// Orders the events that a checker sees, also within one millisecond. The first is 1.
pub(crate) type Moment = u32;

/// What the lab knew of a node when that node sent a message.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stamp {
    /// Its latest step.
    pub step: Moment,
    /// Its latest confirmed write.
    pub write: Moment,
    pub term: u64,
    /// The highest index that it has ever applied, or had in a snapshot.
    pub applied: u64,
}

/// What a client asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    Propose(u64),
    /// Appends the number and a comma.
    Append(&'static str, u64),
    Get(&'static str),
    Add(NodeId),
    Remove(NodeId),
}

impl Input {
    /// Returns the line, without its line feed.
    pub(crate) fn encode(&self, now: Millis) -> String {
        let (kind, fields) = match self {
            Self::Start { stage, id, nodes, seed, disk } => {
                let (stage, nodes, disk) =
                    (stage.number(), json!(Vec::from_iter(1..=*nodes)), disk.as_str());
                let settings =
                    format!(r#""protocol":{VERSION},"stage":{stage},"log_limit":{LOG_LIMIT}"#);
                (
                    "start",
                    format!(r#"{settings},"id":{id},"nodes":{nodes},"seed":{seed},"disk":{disk}"#),
                )
            }
            Self::Timer(name) => ("timer", format!(r#""name":{}"#, json!(name))),
            Self::Message(Message { from, body, .. }) => {
                ("message", format!(r#""from":{from},"body":{}"#, body.as_str()))
            }
            Self::Written(id) => ("written", format!(r#""id":{id}"#)),
            Self::Connected(node) => ("connected", format!(r#""node":{node}"#)),
            Self::Disconnected(node) => ("disconnected", format!(r#""node":{node}"#)),
            Self::Request { id, client, seq, operation, .. } => {
                let session = format!(r#""client":{client},"seq":{seq}"#);
                let fields = match operation {
                    Operation::Propose(command) => format!(r#""op":"propose","command":{command}"#),
                    Operation::Append(key, number) => {
                        format!(r#""op":"append",{session},"key":"{key}","value":"{number},""#)
                    }
                    Operation::Get(key) => format!(r#""op":"get",{session},"key":"{key}""#),
                    Operation::Add(node) => format!(r#""op":"add",{session},"node":{node}"#),
                    Operation::Remove(node) => format!(r#""op":"remove",{session},"node":{node}"#),
                };
                ("request", format!(r#""id":{id},{fields}"#))
            }
        };
        format!(r#"{{"type":"{kind}","now":{now},{fields}}}"#)
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Propose(command) => write!(f, "propose {command}"),
            Self::Append(key, number) => write!(f, "append \"{number},\" to {key}"),
            Self::Get(key) => write!(f, "get {key}"),
            Self::Add(node) => write!(f, "add n{node}"),
            Self::Remove(node) => write!(f, "remove n{node}"),
        }
    }
}
