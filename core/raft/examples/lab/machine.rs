//! The lab's state machines: the checksum of stage 4, and the key-value store of stage 5.

use std::collections::BTreeMap;

use quorate_raft::StateMachine;
use serde_json::Value;

#[derive(Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Machine {
    pub sum: u64,
    values: BTreeMap<String, String>,
    /// The last append of each client. A retry can be in the log twice, but takes effect once.
    last_seq: BTreeMap<u64, u64>,
}

#[derive(serde::Deserialize)]
struct Append {
    client: u64,
    seq: u64,
    key: String,
    value: String,
}

impl Machine {
    pub(crate) fn get(&self, key: &str) -> &str {
        self.values.get(key).map_or("", String::as_str)
    }
}

impl StateMachine for Machine {
    type Response = Value;

    fn apply(&mut self, command: &[u8]) -> Value {
        if let Ok(number) = serde_json::from_slice::<u64>(command) {
            self.sum = (31 * self.sum + number) % 1_000_003;
            return self.sum.into();
        }
        let append: Append = serde_json::from_slice(command).expect("this node's own format");
        let last_seq = self.last_seq.entry(append.client).or_default();
        if append.seq > *last_seq {
            *last_seq = append.seq;
            self.values.entry(append.key).or_default().push_str(&append.value);
        }
        Value::Null
    }

    fn snapshot(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("the state is plain data")
    }

    fn restore(&mut self, snapshot: &[u8]) {
        *self = serde_json::from_slice(snapshot).expect("this node's own format");
    }
}
