//! Prints counters: all of them for a program, and only what happened for a person.

use std::io::{self, IsTerminal as _};

use quorate_sim::base::counters::{Counter, Counters};
use quorate_sim::base::violation::Invariant;
use quorate_sim::run::Outcome;

const WIDTH: usize = 118;

pub(crate) fn is_terminal() -> bool {
    io::stdout().is_terminal()
}

/// Prints the counters, the verdict and the hash of a run. `doubt` is why its pass proves nothing.
pub(crate) fn show_outcome(outcome: &Outcome, doubt: Option<&str>) {
    let counters = &outcome.counters;
    let counters = if is_terminal() { paragraph(counters) } else { counters.to_string() };
    let verdict = match (&outcome.verdict, doubt) {
        (Ok(()), None) => "everything held".to_owned(),
        (Ok(()), Some(reason)) => format!("none, because {reason}"),
        (Err(it), _) if it.invariant == Invariant::Undecided => {
            format!("none, because {}", it.what)
        }
        (Err(violation), _) => format!("VIOLATION of {violation}"),
    };
    say!("{counters}verdict: {verdict}\nhash: {:016x}", outcome.hash);
}

/// Lists the counters that are not zero, several to a line.
fn paragraph(counters: &Counters) -> String {
    let mut lines = vec!["counters:".to_owned()];
    for counter in Counter::ALL.iter().filter(|counter| counters.get(**counter) > 0) {
        let item = format!(" {} {},", counter.name(), counters.get(*counter));
        match lines.last_mut() {
            Some(last) if last.len() + item.len() <= WIDTH => last.push_str(&item),
            _ => lines.push(format!(" {item}")),
        }
    }
    format!("{}\n", lines.join("\n").trim_end_matches(','))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paragraph_omits_zeros_and_wraps() {
        let mut counters = Counters::default();
        counters.add(Counter::Lost, 7);
        assert_eq!(paragraph(&counters), "counters: messages lost 7\n");
        Counter::ALL.iter().for_each(|counter| counters.count(*counter));
        assert!(paragraph(&counters).lines().all(|line| line.len() <= WIDTH));
    }
}
