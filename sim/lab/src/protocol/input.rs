//! The lines that the lab writes to a node.

use std::fmt;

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
    /// When it was sent. The recipient does not see that.
    pub sent: Millis,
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
