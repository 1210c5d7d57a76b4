//! The members of a scripted cluster, and the network between them.
//!
//! Messages are queued in send order until a command delivers, drops, duplicates or delays them. A
//! command can select by recipient (`n2`), sender (`from n1`), kind (`AppendEntries`) and position (`3`).
//! A selector must match at least one message.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use quorate_core::member::{Config, Input};
use quorate_core::raft::{self, Envelope, Message};
use quorate_core::types::{ClusterId, NodeId, Ticks};

use super::node::Node;
use super::{Words, number, with_names};

#[derive(Default)]
pub(crate) struct Cluster {
    nodes: BTreeMap<NodeId, Node>,
    wire: Vec<Envelope>,
    /// Delayed messages.
    held: Vec<Envelope>,
    /// The side of a partition that a node is on.
    sides: BTreeMap<NodeId, usize>,
    lines: Vec<String>,
    /// The configuration shared by all members.
    config: Option<Config>,
}

impl Cluster {
    /// Returns the output since the last call.
    pub(crate) fn report(&mut self) -> String {
        let lines = take(&mut self.lines);
        if lines.is_empty() { "(nothing)".to_string() } else { lines.join("\n") }
    }

    /// Runs one command.
    pub(crate) fn run(&mut self, command: &str) -> Result<(), String> {
        let mut words = Words::of(command);
        match words.next()? {
            "quietly" => {
                let before = self.lines.len();
                self.run(command.trim_start_matches("quietly"))?;
                self.lines.truncate(before);
                return Ok(());
            }
            "cluster" => self.bootstrap(&mut words)?,
            "join" => {
                let config = self.config.ok_or("there is no cluster yet")?;
                for id in words.nodes() {
                    self.nodes.insert(id, Node::join(config_of(id, config)));
                }
            }
            "deliver" => self.deliver(&mut words)?,
            "drop" => drop(self.take(&mut words)?),
            "duplicate" => {
                for at in self.select(&mut words)? {
                    self.wire.push(self.wire[at].clone());
                }
            }
            "hold" => {
                let late = self.take(&mut words)?;
                self.held.extend(late);
            }
            "spoil" => self.corrupt(&mut words)?,
            "release" => self.wire.append(&mut self.held),
            "isolate" | "partition" => self.partition(&words.nodes()),
            "heal" => self.sides.clear(),
            "stabilize" => self.stabilize()?,
            verb => {
                let named = words.nodes();
                let all = || self.nodes.keys().copied().collect();
                let nodes: Vec<NodeId> = if named.is_empty() { all() } else { named };
                if nodes.is_empty() {
                    return Err("there is no cluster yet".to_string());
                }
                let rest = words.clone();
                for node in nodes {
                    words = rest.clone();
                    self.with(node, |node| node.run(verb, &mut words))??;
                }
            }
        }
        words.end()
    }

    fn bootstrap(&mut self, words: &mut Words<'_>) -> Result<(), String> {
        let voters: BTreeSet<NodeId> = words.nodes().into_iter().collect();
        let mut config = Config::new(ClusterId(1), NodeId(0), 1, 0);
        let raft = &mut config.raft;
        raft.heartbeat_interval = Ticks(5);
        raft.election_timeout = Ticks(10);
        raft.limits.trailing_entries = 1000;
        while let Ok(word) = words.next() {
            match word.split_once('=') {
                Some(("heartbeat", ticks)) => raft.heartbeat_interval = Ticks(number(ticks)?),
                Some(("election", ticks)) => raft.election_timeout = Ticks(number(ticks)?),
                Some(("compaction-batch", n)) => raft.limits.compaction_batch = number(n)?,
                Some(("trailing-entries", n)) => raft.limits.trailing_entries = number(n)?,
                Some(("cached-entries", n)) => raft.limits.cached_entries = number(n)?,
                Some(("max-inflight-bytes", n)) => raft.limits.max_inflight_bytes = number(n)?,
                Some(("max-unapplied-bytes", n)) => raft.limits.max_unapplied_bytes = number(n)?,
                Some(("catch-up-bytes", n)) => raft.limits.catch_up_bytes = number(n)?,
                Some(_) | None => return Err(format!("{word:?} is neither node nor option")),
            }
        }
        self.config = Some(config);
        for id in &voters {
            self.nodes.insert(*id, Node::bootstrap(config_of(*id, config), &voters));
        }
        Ok(())
    }

    fn deliver(&mut self, words: &mut Words<'_>) -> Result<(), String> {
        for envelope in self.take(words)? {
            self.with(envelope.to, |node| node.handle([Input::Receive(envelope)]))?;
        }
        Ok(())
    }

    fn take(&mut self, words: &mut Words<'_>) -> Result<Vec<Envelope>, String> {
        let chosen = self.select(words)?;
        let mut at = 0..;
        Ok(self.wire.extract_if(.., |_| chosen.contains(&at.next().unwrap_or(0))).collect())
    }

    /// Flips a bit in the last byte of the selected snapshot chunks, as if the sender had read
    /// corrupted data.
    fn corrupt(&mut self, words: &mut Words<'_>) -> Result<(), String> {
        for at in self.select(words)? {
            let Message::InstallSnapshot { chunk, .. } = &mut self.wire[at].message else {
                return Err(format!("{} is no part of a snapshot", self.wire[at]));
            };
            let mut bytes = chunk.bytes.to_vec();
            *bytes.last_mut().ok_or("an empty part")? ^= 1;
            chunk.bytes = bytes.into();
        }
        Ok(())
    }

    /// Returns the indexes of the messages that the selectors match.
    fn select(&self, words: &mut Words<'_>) -> Result<Vec<usize>, String> {
        let narrowed = !words.0.is_empty();
        let mut chosen: Vec<usize> = (0..self.wire.len()).collect();
        while !words.0.is_empty() {
            if let Some(to) = words.node() {
                chosen.retain(|at| self.wire[*at].to == to);
                continue;
            }
            let word = words.next()?;
            if word == "from" {
                let from = words.node();
                chosen.retain(|at| Some(self.wire[*at].from) == from);
            } else if let Ok(nth) = word.parse::<usize>() {
                chosen = chosen.get(nth.wrapping_sub(1)).copied().into_iter().collect();
            } else {
                chosen.retain(|at| raft::kind(&self.wire[*at].message) == word);
            }
        }
        let missed = narrowed && chosen.is_empty();
        if missed { Err("no such message is on the wire".to_string()) } else { Ok(chosen) }
    }

    /// Partitions `nodes` from the others, and drops the messages in flight across the partition.
    fn partition(&mut self, nodes: &[NodeId]) {
        let side = self.sides.values().max().map_or(1, |side| side + 1);
        self.sides.extend(nodes.iter().map(|node| (*node, side)));
        let sides = &self.sides;
        self.wire.retain(|envelope| sides.get(&envelope.from) == sides.get(&envelope.to));
    }

    /// Repeats `deliver`, `sync`, `apply` and `carry` until there is no more output.
    fn stabilize(&mut self) -> Result<(), String> {
        let mut before = None;
        while before != Some(self.lines.len()) {
            before = Some(self.lines.len());
            self.run("deliver")?;
            self.run("sync")?;
            self.run("apply")?;
            self.run("carry")?;
        }
        Ok(())
    }

    /// Runs `act` on a node, then collects its output and queues its messages.
    fn with<T>(&mut self, id: NodeId, act: impl FnOnce(&mut Node) -> T) -> Result<T, String> {
        let node = self.nodes.get_mut(&id).ok_or(with_names(&format!("there is no {id}")))?;
        let result = act(node);
        let output = take(&mut node.lines).into_iter();
        self.lines.extend(output.map(|line| with_names(&format!("{id}: {line}"))));
        let (sent, sides) = (take(&mut node.sends).into_iter(), &self.sides);
        self.wire.extend(sent.filter(|sent| sides.get(&sent.from) == sides.get(&sent.to)));
        Ok(result)
    }
}

/// Returns the cluster's settings for one node.
fn config_of(id: NodeId, mut config: Config) -> Config {
    config.raft.id = id;
    config.raft.seed = id.0;
    config
}
