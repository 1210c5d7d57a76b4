//! Grades every seed of a stage, for a class. `docs/lab/instructors.md` shows the result.

use serde_json::{Value, json};

use crate::Verdict;
use crate::process::Abort;
use crate::run::Finding;
use crate::search::Results;
use crate::sweep::Sweep;

/// The failures that are described, per stage.
const MAX_LISTED: usize = 20;
/// The seeds that are run twice, per stage.
const REPEATED_SEEDS: usize = 3;

/// Returns the line for the stages that were graded, and for the error that ended the grading.
pub(crate) fn grades(verdict: Verdict, stages: &[Value], error: Option<&str>) -> Value {
    json!({
        "version": env!("CARGO_PKG_VERSION"),
        "passed": verdict == Verdict::Passed,
        "error": error,
        "stages": stages,
    })
}

pub(crate) fn grade(
    sweep: &Sweep<'_>,
    allows_nondeterminism: bool,
) -> Result<(Verdict, Value), Abort> {
    // A hang takes seconds, so the seeds after one count as failed.
    let is_costly = |it: &Finding| it.violation.property.is_costly();
    let limit =
        |position: usize, it: &Finding| if is_costly(it) { position + 1 } else { usize::MAX };
    let Results { failures, tally } = sweep.run_all(limit)?;
    let end = failures.iter().find(|(_, it)| is_costly(it)).map(|(position, _)| position + 1);
    let mut listed = Vec::from_iter(
        failures
            .iter()
            .take(MAX_LISTED)
            .map(|(position, it)| failure(sweep.plan(*position).seed, it)),
    );
    let nondeterminism =
        sweep.find_nondeterminism(if end.is_some() { 0 } else { REPEATED_SEEDS })?;
    let mut seeds_passed = end.unwrap_or(sweep.len()) - failures.len();
    if !allows_nondeterminism && let Some((seed, message)) = &nondeterminism {
        seeds_passed = 0;
        listed.push(json!({
            "seed": seed,
            "property": "Determinism",
            "source": "the protocol",
            "message": message,
            "stderr": "",
        }));
    }
    let shortfall = sweep.shortfall(tally).filter(|_| listed.is_empty());
    let verdict = match shortfall {
        Some(_) => Verdict::Inconclusive,
        None if listed.is_empty() => Verdict::Passed,
        None => Verdict::Failed,
    };
    let grade = json!({
        "stage": sweep.stage.number(),
        "name": sweep.stage.name(),
        "passed": verdict == Verdict::Passed,
        "inconclusive": shortfall,
        "seeds": sweep.len(),
        "seeds_passed": seeds_passed,
        "leader_changes": tally.leader_changes,
        "truncations": tally.truncations,
        "snapshots": tally.snapshots,
        "failures": listed,
        "warnings": Vec::from_iter(nondeterminism.map(|(_, warning)| warning)),
    });
    Ok((verdict, grade))
}

fn failure(seed: u64, finding: &Finding) -> Value {
    let description = finding.violation.property.describe();
    let stderr = finding.stderr.iter().map(|(node, line)| format!("n{node}: {line}\n"));
    json!({
        "seed": seed,
        "property": description.name,
        "source": description.source,
        "message": finding.violation.what,
        "stderr": String::from_iter(stderr),
    })
}
