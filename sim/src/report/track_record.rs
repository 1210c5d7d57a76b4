//! The generated part of `docs/track-record.md`: the planted bugs that re-create public ones.

use std::time::Duration;

use crate::base::bug::Bug;
use crate::search::bugs::Hunt;

/// The page, relative to the workspace.
pub const PAGE: &str = "docs/track-record.md";
/// The line after which the page is generated.
pub const MARKER: &str = "<!-- `make track-record` generates the rest. -->\n";

const HEADER: &str = "| Public report | Re-creation | Broken guarantee | Seeds | CPU seconds | \
                      Faults | Operations | Command |\n|---|---|---|---:|---:|---:|---:|---|\n";

/// Returns the bugs that re-create a public one, ordered by name.
#[must_use]
pub fn public_bugs() -> Vec<Bug> {
    let mut bugs = Vec::from_iter(Bug::all().filter(|bug| !links(bug.origin()).is_empty()));
    bugs.sort_by_key(|bug| bug.name());
    bugs
}

/// Returns the lines before the rows.
#[must_use]
pub fn introduction() -> String {
    let (public, all) = (public_bugs().len(), Bug::all().count());
    format!("\nOf the {all} planted bugs, these {public} re-create public ones.\n\n{HEADER}")
}

/// Returns the row of a search from seed 1. Returns `None` unless it found and shrank the bug.
#[must_use]
pub fn row(hunt: &Hunt, cpu_time: Duration) -> Option<String> {
    let failure = hunt.caught.as_ref().filter(|_| hunt.found_by_expected_invariant())?;
    let (bug, plan) = (hunt.bug, &hunt.shrunk.as_ref()?.plan);
    let cells = [
        links(bug.origin()).join(", "),
        bug.about().trim().replace('|', "\\|"),
        failure.violation.invariant.to_string(),
        hunt.seeds.to_string(),
        format!("{:.1}", cpu_time.as_secs_f64()),
        plan.faults.len().to_string(),
        plan.ops.len().to_string(),
        format!("`make bugs BUG={bug}`"),
    ];
    Some(format!("| {} |\n", cells.join(" | ")))
}

/// Returns a Markdown link for each public report that an origin names.
fn links(origin: &str) -> Vec<String> {
    let (mut links, mut repository) = (Vec::new(), "etcd");
    for word in origin.split([' ', ',', ';']) {
        if word == "etcd-io/raft" {
            repository = "raft";
        } else if let Some(number) = word.strip_prefix('#') {
            let url = format!("https://github.com/etcd-io/{repository}/issues/{number}");
            links.push(format!("[{repository} #{number}]({url})"));
        } else if word.starts_with("CVE-") {
            links.push(format!("[{word}](https://www.cve.org/CVERecord?id={word})"));
        } else if word.starts_with("GHSA-") {
            links.push(format!(
                "[{word}](https://github.com/etcd-io/etcd/security/advisories/{word})"
            ));
        } else if word.starts_with("https://") {
            links.push(format!("[report]({word})"));
        }
    }
    links
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn an_origin_links_to_each_of_its_reports() {
        assert_eq!(links("Raft paper §5.4.2, Figure 8"), [""; 0]);
        assert_eq!(links("Raft paper, Figure 2; etcd #14370, #741 (Jepsen, 2014)").len(), 2);
        let expected = "[raft #149](https://github.com/etcd-io/raft/issues/149)";
        assert_eq!(links("etcd-io/raft #149"), [expected]);
    }

    #[test]
    fn the_page_has_the_current_bugs() {
        let page = fs::read_to_string(format!("../{PAGE}")).unwrap();
        let generated = page.split_once(MARKER).unwrap().1;
        let rows = generated.strip_prefix(&introduction()).expect("run `make track-record`");
        let names =
            rows.lines().map(|row| row.rsplit_once("BUG=").unwrap().1.trim_end_matches("` |"));
        assert!(names.eq(public_bugs().into_iter().map(Bug::name)), "run `make track-record`");
    }
}
