//! The state machine of stages 4 to 6.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A client's request, and the command of its entry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
pub enum Request {
    Propose { command: u64 },
    Append { client: u64, seq: u64, key: String, value: String },
    Get { key: String },
    Add { client: u64, seq: u64, node: u64 },
    Remove { client: u64, seq: u64, node: u64 },
}

#[derive(Default, Serialize, Deserialize)]
pub struct Machine {
    pub sum: u64,
    pub values: BTreeMap<String, String>,
    last_seq: BTreeMap<u64, u64>,
}

/// Returns a command as the lab expects it in a log. A no-op has none.
pub fn reported(request: Option<&Request>) -> Value {
    if let Some(Request::Propose { command }) = request { json!(command) } else { json!(request) }
}

impl Machine {
    /// Returns whether the request has taken effect. A retry has not.
    pub fn apply(&mut self, request: &Request) -> bool {
        if let Request::Append { client, seq, .. }
        | Request::Add { client, seq, .. }
        | Request::Remove { client, seq, .. } = *request
        {
            let last = self.last_seq.entry(client).or_default();
            if seq <= *last {
                return false;
            }
            *last = seq;
        }
        if let Request::Propose { command } = request {
            self.sum = (31 * self.sum + command) % 1_000_003;
        } else if let Request::Append { key, value, .. } = request {
            self.values.entry(key.clone()).or_default().push_str(value);
        }
        true
    }
}
