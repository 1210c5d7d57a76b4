//! The lines that a node writes. Each error names the field, and says what it must be.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::{Entry, Json, MAX_NODES, Millis, NodeId, Report, excerpt};

/// Bounds terms, indexes and IDs, so that sums cannot overflow. JavaScript's integers end here too.
const MAX_NUMBER: u64 = 1 << 53;
const MAX_TIMER: f64 = 3_600_000.0;
const MAX_NAME_BYTES: usize = 100;
const MAX_LABEL_CHARS: usize = 600;
const NUMBER: &str = "an integer that is not negative";

/// Everything that a node has done in response to one input.
#[derive(Debug)]
pub(crate) struct Outputs {
    /// There is one part, and one more after each blocking write.
    pub parts: VecDeque<Actions>,
    pub timers: BTreeMap<String, Timer>,
    pub report: Report,
    has_blocking_writes: bool,
}

/// The outputs that take effect together.
#[derive(Debug, Default)]
pub(crate) struct Actions {
    pub sends: Vec<Send>,
    pub writes: Vec<Write>,
    pub changes: Vec<Change>,
    pub replies: Vec<Reply>,
}

#[derive(Debug)]
pub(crate) struct Send {
    pub to: NodeId,
    pub body: Json,
    /// What reports show instead of the body.
    pub label: Option<Rc<str>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timer {
    pub min: Millis,
    pub max: Millis,
}

#[derive(Debug)]
pub(crate) struct Write {
    pub id: u64,
    /// `null` deletes a key.
    pub values: BTreeMap<String, Json>,
}

/// A change of the node's state machine.
#[derive(Debug)]
pub(crate) enum Change {
    Apply { index: u64, command: Json },
    Restore { index: u64, state: Json },
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub id: u64,
    pub is_ok: bool,
    pub result: Json,
}

/// The fields of a line that have not been read yet.
struct Fields<'a>(BTreeMap<String, &'a RawValue>);

impl Outputs {
    /// Starts a step. What its last line omits stays as in `report`.
    pub(crate) fn new(report: Report, has_blocking_writes: bool) -> Self {
        let parts = [Actions::default()].into();
        Self { parts, timers: BTreeMap::new(), report, has_blocking_writes }
    }

    /// Adds a line, and returns whether it ends the step.
    pub(crate) fn add(&mut self, line: &str) -> Result<bool, String> {
        let mut fields = Fields(serde_json::from_str(line).map_err(|error| {
            format!("it is not one JSON object ({error}); print to stderr for debugging")
        })?);
        let kind: String = fields.required("type", "a string")?;
        let actions = self.parts.back_mut().expect("a step has a part");
        match &kind[..] {
            "send" => actions.sends.push(fields.send()?),
            "timer" => {
                let (name, timer) = fields.timer()?;
                self.timers.insert(name, timer);
            }
            "write" => {
                let (id, values) = (fields.number("id")?, fields.required("values", "an object")?);
                actions.writes.push(Write { id, values });
                if self.has_blocking_writes {
                    self.parts.push_back(Actions::default());
                }
            }
            "apply" => {
                let (index, command) = (fields.number("index")?, fields.json("command"));
                actions.changes.push(Change::Apply { index, command });
            }
            "restore" => {
                let (index, state) = (fields.number("index")?, fields.json("state"));
                actions.changes.push(Change::Restore { index, state });
            }
            "reply" => {
                let (id, is_ok) = (fields.number("id")?, fields.required("ok", "true or false")?);
                actions.replies.push(Reply { id, is_ok, result: fields.json("result") });
            }
            "done" => fields.update(&mut self.report)?,
            _ => {
                return Err(
                    "`type` must be send, timer, write, apply, restore, reply or done".into()
                );
            }
        }
        if let Some(name) = fields.0.keys().next() {
            return Err(format!("a `{kind}` line has no field `{}`", excerpt(name, 40)));
        }
        Ok(kind == "done")
    }

    /// Removes any order that may come from iterating over a hash map.
    pub(crate) fn sort(&mut self) {
        for actions in &mut self.parts {
            actions.sends.sort_by_key(|send| send.to);
            actions.replies.sort_by_key(|reply| reply.id);
        }
    }
}

impl<'a> Fields<'a> {
    fn optional<T: Deserialize<'a>>(
        &mut self,
        name: &str,
        shape: &str,
    ) -> Result<Option<T>, String> {
        let Some(raw) = self.0.remove(name) else { return Ok(None) };
        let value = serde_json::from_str(raw.get());
        value
            .map(Some)
            .map_err(|_| format!("`{name}` must be {shape}, not {}", excerpt(raw.get(), 200)))
    }

    fn required<T: Deserialize<'a>>(&mut self, name: &str, shape: &str) -> Result<T, String> {
        self.optional(name, shape)?
            .ok_or_else(|| format!("it lacks `{name}`, which must be {shape}"))
    }

    fn number(&mut self, name: &str) -> Result<u64, String> {
        self.required(name, NUMBER).and_then(|number| bounded(name, number))
    }

    /// A missing value is `null`, because JavaScript omits `undefined`.
    fn json(&mut self, name: &str) -> Json {
        self.0.remove(name).map(|raw| Json::new(raw.get())).unwrap_or_default()
    }

    fn send(&mut self) -> Result<Send, String> {
        let to = self.required("to", "a node's ID, which is an integer")?;
        if !(1..=MAX_NODES).contains(&to) {
            return Err(format!("there is no node {to}"));
        }
        let label: Option<String> = self.optional("label", "a string")?;
        let label = label.map(|label| excerpt(&label, MAX_LABEL_CHARS).into());
        Ok(Send { to, body: self.required("body", "any JSON value")?, label })
    }

    fn timer(&mut self) -> Result<(String, Timer), String> {
        let name: String = self.required("name", "a string")?;
        let min: f64 = self.required("min", "a number of milliseconds")?;
        let max = self.optional("max", "a number of milliseconds")?.unwrap_or(min);
        if name.len() > MAX_NAME_BYTES {
            return Err(format!("a timer's name has at most {MAX_NAME_BYTES} bytes"));
        } else if !(1.0 <= min && min <= max && max <= MAX_TIMER) {
            return Err(format!("a timer needs 1 <= min <= max <= {MAX_TIMER}"));
        }
        Ok((name, Timer { min: min as Millis, max: max as Millis }))
    }

    fn update(&mut self, report: &mut Report) -> Result<(), String> {
        let role = r#""follower", "candidate" or "leader""#;
        let snapshot = r#"an object such as {"index":0,"term":0}"#;
        let log = r#"a list of entries such as {"term":1,"command":7}"#;
        report.term = bounded("term", self.optional("term", NUMBER)?.unwrap_or(report.term))?;
        report.role = self.optional("role", role)?.unwrap_or(report.role);
        report.commit =
            bounded("commit", self.optional("commit", NUMBER)?.unwrap_or(report.commit))?;
        report.snapshot = self.optional("snapshot", snapshot)?.unwrap_or(report.snapshot);
        bounded("snapshot.index", report.snapshot.index)?;
        // Go encodes an empty slice as `null`.
        if let Some(entries) = self.optional::<Option<Vec<Entry>>>("log", log)? {
            // An unchanged log shares its memory with earlier reports, and compares at once.
            let entries = entries.unwrap_or_default();
            if *report.log != *entries {
                report.log = entries.into();
            }
        }
        if report.log.first().is_some_and(|entry| entry.term == 0) {
            return Err(
                "the log's first entry has term 0; do not report a placeholder for index 0".into(),
            );
        }
        Ok(())
    }
}

fn bounded(name: &str, number: u64) -> Result<u64, String> {
    if number > MAX_NUMBER {
        return Err(format!("`{name}` must not exceed 2^53; has a subtraction wrapped around?"));
    }
    Ok(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_line_gets_an_error_that_names_its_cause() {
        for (line, cause) in [
            ("hello", "print to stderr"),
            (r#"{"type":"dome"}"#, "`type` must be send"),
            (r#"{"type":"send","to":"2","body":1}"#, "`to` must be a node's ID"),
            (r#"{"type":"send","to":0,"body":1}"#, "there is no node 0"),
            (r#"{"type":"send","to":1}"#, "it lacks `body`"),
            (r#"{"type":"send","to":1,"body":1,"label":2}"#, "`label` must be a string"),
            (r#"{"type":"timer","name":"a","min":0}"#, "1 <= min <= max"),
            (r#"{"type":"done","comit":1}"#, "no field `comit`"),
            (r#"{"type":"done","commit":-1}"#, "not negative, not -1"),
            (r#"{"type":"done","commit":18446744073709551615}"#, "wrapped around"),
            (r#"{"type":"done","role":"Leader"}"#, "`role` must be"),
            (r#"{"type":"done","log":[{"term":0}]}"#, "placeholder"),
            (r#"{"type":"done","log":[7]}"#, "a list of entries"),
        ] {
            let error = Outputs::new(Report::default(), false).add(line).unwrap_err();
            assert!(error.contains(cause), "{line}: {error}");
        }
    }

    #[test]
    fn a_report_keeps_what_its_line_omits() {
        let mut outputs = Outputs::new(Report::default(), false);
        let first = r#"{"type":"done","term":2,"log":[{"term":1,"command":{"a":1, "b":2},"x":0}]}"#;
        assert_eq!(outputs.add(first), Ok(true));
        assert_eq!(outputs.add(r#"{"type":"done","commit":1}"#), Ok(true));
        let Report { term, commit, log, .. } = &outputs.report;
        assert_eq!((*term, *commit, &log[0].command), (2, 1, &Json::new(r#"{"b":2,"a":1}"#)));
    }
}
