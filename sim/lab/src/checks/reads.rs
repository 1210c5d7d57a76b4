//! Linearizability of a store whose only write appends a unique number.
//!
//! A read then shows the whole order of the appends before it, so no search is needed. The history
//! is linearizable if and only if all reads of a key agree on that order, and it respects real time.

use std::collections::BTreeMap;

use super::{Check, Property};
use crate::protocol::{Json, Moment, NodeId, excerpt};

#[derive(Debug, Default)]
pub(crate) struct ReadChecker {
    clock: Moment,
    appends: BTreeMap<u64, Append>,
    reads: Vec<Read>,
}

#[derive(Debug)]
struct Append {
    key: &'static str,
    began: Moment,
    finished: Option<Moment>,
}

#[derive(Debug)]
struct Read {
    number: u64,
    key: &'static str,
    finished: Moment,
    values: Vec<u64>,
}

impl ReadChecker {
    pub(crate) fn now(&mut self) -> Moment {
        self.clock += 1;
        self.clock
    }

    pub(crate) fn begin_append(&mut self, key: &'static str, number: u64) {
        let began = self.now();
        self.appends.insert(number, Append { key, began, finished: None });
    }

    pub(crate) fn finish_append(&mut self, number: u64) {
        let now = self.now();
        if let Some(append) = self.appends.get_mut(&number) {
            append.finished.get_or_insert(now);
        }
    }

    pub(crate) fn finish_read(
        &mut self,
        node: NodeId,
        number: u64,
        key: &'static str,
        began: Moment,
        result: &Json,
    ) -> Check {
        let read =
            format!("n{node} returns {} for #{number} (get {key})", excerpt(result.as_str(), 200));
        let Some(values) = self.parse(key, result) else {
            let what = format!(
                "{read}; expected a string of the values that were appended to that key, or \"\""
            );
            return Property::Linearizability.fails(what);
        };
        if let Some((_, value)) =
            values.iter().enumerate().find(|(position, it)| values[..*position].contains(it))
        {
            return Property::ExactlyOnce
                .fails(format!("{read}, so append #{value} took effect twice"));
        }
        self.check_order(&read, key, began, &values)?;
        let finished = self.now();
        self.reads.push(Read { number, key, finished, values });
        Ok(())
    }

    fn parse(&self, key: &str, result: &Json) -> Option<Vec<u64>> {
        let is_appended = |number: &u64| self.appends.get(number).is_some_and(|it| it.key == key);
        let number = |text: &str| text.strip_suffix(',')?.parse().ok().filter(is_appended);
        result.value().as_str()?.split_inclusive(',').map(number).collect()
    }

    /// `read` describes the read that has returned `values`.
    fn check_order(&self, read: &str, key: &str, began: Moment, values: &[u64]) -> Check {
        let appends = self.appends.iter().filter(|(_, append)| append.key == key);
        let finished_before = |moment: Moment| {
            let earlier =
                appends.clone().filter(move |(_, it)| it.finished.is_some_and(|at| at < moment));
            earlier.map(|(number, _)| *number)
        };
        if let Some(missing) = finished_before(began).find(|number| !values.contains(number)) {
            return Property::Linearizability.fails(format!(
                "{read}, which is stale: append #{missing} had succeeded before the read began"
            ));
        }
        for Read { number, finished, values: other, .. } in
            self.reads.iter().filter(|it| it.key == key)
        {
            if !values.starts_with(other) && !other.starts_with(values) {
                return Property::Linearizability
                    .fails(format!("{read}, but read #{number} returned the order {other:?}"));
            } else if *finished < began && other.len() > values.len() {
                return Property::Linearizability.fails(format!(
                    "{read}, which is stale: the earlier read #{number} returned {other:?}"
                ));
            }
        }
        for (position, value) in values.iter().enumerate() {
            let mut earlier = finished_before(self.appends[value].began);
            if let Some(earlier) = earlier.find(|it| !values[..position].contains(it)) {
                return Property::Linearizability.fails(format!(
                    "{read}, but append #{earlier} had succeeded before #{value} began"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Append 1 has finished, and 2 and 3 began after it. Then the reads follow each other.
    fn last_read(results: &[&str]) -> Option<Property> {
        let mut checker = ReadChecker::default();
        checker.begin_append("x", 1);
        checker.finish_append(1);
        checker.begin_append("x", 2);
        checker.begin_append("x", 3);
        let checks = results.iter().map(|result| {
            let began = checker.now();
            checker.finish_read(1, 9, "x", began, &Json::new(&format!("{result:?}")))
        });
        checks.last().unwrap().err().map(|violation| violation.property)
    }

    #[test]
    fn reads_agree_with_each_other_and_with_real_time() {
        assert_eq!(last_read(&["1,", "1,3,", "1,3,2,"]), None);
        assert_eq!(last_read(&["1,2,2,"]), Some(Property::ExactlyOnce));
        for results in
            [&[""][..], &["2,1,"], &["1,4,"], &["1"], &["1,2,", "1,"], &["1,2,", "1,3,2,"]]
        {
            assert_eq!(last_read(results), Some(Property::Linearizability), "{results:?}");
        }
    }
}
