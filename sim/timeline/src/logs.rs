//! The members' Raft logs, side by side: as a table of text, and as the changes that a page replays.

/// The most entries in a table of text. Long commands leave space for fewer.
const MAX_COLUMNS: u64 = 10;
const MAX_WIDTH: usize = 118;

/// A member's state, as far as a table shows it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Log {
    /// Its role, or why it has none.
    pub role: &'static str,
    /// Its current term.
    pub term: u64,
    /// Its commit index.
    pub commit: u64,
    /// The last index in its snapshot, which the entries follow.
    pub base: u64,
    /// The term of each entry, and a few characters about its content.
    pub entries: Vec<(u64, String)>,
}

/// A new state of a log, without the entries that it keeps.
#[derive(Clone, Debug)]
pub struct Change {
    /// The first index that may have changed.
    pub first: u64,
    /// Its entries begin at `first`.
    pub log: Log,
}

impl Log {
    /// Returns the index of the last entry.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.base + self.entries.len() as u64
    }

    /// Returns the term and content of the entry at `index`, if the log has it.
    #[must_use]
    pub fn entry(&self, index: u64) -> Option<&(u64, String)> {
        self.entries.get(usize::try_from(index.checked_sub(self.base + 1)?).ok()?)
    }

    fn cell(&self, index: u64) -> String {
        match self.entry(index) {
            Some((term, content)) if index <= self.commit => format!("[{term}:{content}]"),
            Some((term, content)) => format!(" {term}:{content}"),
            None if index <= self.base => " (snap)".to_owned(),
            None => String::new(),
        }
    }

    /// Moves to the state that a change describes.
    pub fn apply(&mut self, Change { first, log }: &Change) {
        let mut entries = std::mem::take(&mut self.entries);
        entries.truncate(first.saturating_sub(self.base + 1) as usize);
        entries.drain(..entries.len().min(log.base.saturating_sub(self.base) as usize));
        entries.extend_from_slice(&log.entries);
        *self = Self { entries, ..*log };
    }

    pub(crate) fn change_from(&self, before: &Self) -> Change {
        let indexes = self.base + 1..=self.last_index();
        let kept = indexes.take_while(|index| self.entry(*index) == before.entry(*index)).count();
        let log = Self { entries: self.entries[kept..].to_vec(), ..*self };
        Change { first: self.base + 1 + kept as u64, log }
    }
}

/// Formats the logs of members 1, 2 and so on, around the entry `focus` or else at their end.
#[must_use]
pub fn table(logs: &[Log], focus: Option<u64>) -> String {
    let fits = |text: &String| text.lines().all(|line| line.chars().count() <= MAX_WIDTH);
    let mut tables = (2..=MAX_COLUMNS).rev().map(|columns| table_of(logs, focus, columns));
    tables.find(fits).unwrap_or_else(|| table_of(logs, focus, 1))
}

fn table_of(logs: &[Log], focus: Option<u64>, columns: u64) -> String {
    let longest = logs.iter().map(Log::last_index).max().unwrap_or(0);
    let last = focus.map_or(longest, |index| longest.min((index + columns / 3).max(columns)));
    let indexes = last.saturating_sub(columns) + 1..=last;
    let titles = ["", "role", "term", "commit", "last"].map(str::to_owned);
    let mut rows = vec![Vec::from_iter(
        titles.into_iter().chain(indexes.clone().map(|index| format!(" #{index}"))),
    )];
    for (position, log) in logs.iter().enumerate() {
        let mut row = vec![format!("n{}", position + 1), log.role.to_owned()];
        row.extend([log.term, log.commit, log.last_index()].map(|number| number.to_string()));
        row.extend(indexes.clone().map(|index| log.cell(index)));
        rows.push(row);
    }
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let mut text = String::new();
    for row in &rows {
        let cells = row.iter().enumerate();
        let cells = cells.map(|(column, cell)| format!("{cell:0$}", width(column).unwrap_or(0)));
        text += &format!("  {}\n", Vec::from_iter(cells).join("  ").trim_end());
    }
    if longest > 0 {
        text += "  An entry is term:command, in brackets if that node has committed it.";
        text += if text.contains("(snap)") { " (snap) is in a snapshot.\n" } else { "\n" };
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(commit: u64, base: u64, terms: &[u64]) -> Log {
        let entries = terms.iter().map(|term| (*term, "x".to_owned())).collect();
        Log { role: "follower", term: 3, commit, base, entries }
    }

    #[test]
    fn a_table_aligns_entries_by_index() {
        let text = table(&[log(1, 0, &[1, 2]), log(2, 1, &[3, 3])], None);
        let expected = [
            "      role      term  commit  last   #1       #2     #3",
            "  n1  follower  3     1       2     [1:x]     2:x",
            "  n2  follower  3     2       3      (snap)  [3:x]   3:x",
        ];
        assert_eq!(Vec::from_iter(text.lines().take(3)), expected);
    }

    #[test]
    fn a_change_begins_at_the_first_entry_that_differs() {
        let before = log(0, 0, &[1, 1, 2]);
        for (after, first, count) in
            [(log(1, 0, &[1, 3]), 2, 1), (log(2, 2, &[2, 2]), 4, 1), (log(0, 0, &[1]), 2, 0)]
        {
            let (change, mut replayed) = (after.change_from(&before), before.clone());
            assert_eq!((change.first, change.log.entries.len()), (first, count));
            replayed.apply(&change);
            assert_eq!(replayed, after);
        }
    }
}
