//! Decides whether a run has passed, and writes its warnings, its report and its timeline.

use std::fmt::{self, Write as _};
use std::time::Duration;

use quorate_sim::base::violation::{Invariant, Violation};
use quorate_sim::report::page::page;
use quorate_sim::run::world::session::catch;
use quorate_timeline::{CallOutcome, Event, Kind};

use super::findings::{Finding, GRACE, Mistake};
use super::observer::Observer;
use super::trace::Tail;
use crate::aimed::MAX_TARGET;
use crate::journal::Journal;
use crate::{Culprit, Sim};

/// A report has this many findings of each kind.
const SHOWN_FINDINGS: usize = 3;
const FAULTS: &str = "Faults (each connection is a client, and c0 is all of them)";

/// The result of a run.
#[non_exhaustive]
pub struct Verdict {
    /// The number of the program's calls.
    pub calls: u64,
    /// The number of faults.
    pub faults: usize,
    /// The reasons why the run may prove little, and the findings.
    pub warnings: Vec<String>,
    /// The explanation, if the run has failed.
    pub failure: Option<String>,
    /// Why the run is neither a pass nor the program's or the cluster's failure.
    pub doubt: Option<Doubt>,
    /// Whether Quorate's invariants were checked until the end.
    pub is_checked: bool,
    /// The timeline, if the run has failed or has findings.
    pub page: Option<String>,
}

/// Why a run proves nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Doubt {
    /// The program never connected.
    Unseen,
    /// It connected, but none of its calls was served.
    NoCall,
    /// None of its calls or connections met a fault.
    NoFault,
    /// The check of the history reached its limit.
    Undecided,
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unseen => {
                "no call arrived. Does the program use ETCD_ENDPOINTS, and are its tests neither \
                 skipped nor cached?"
            }
            Self::NoCall => "no call was served. Does the program reconnect after a fault?",
            Self::NoFault => {
                "the program met no fault; let it make calls for all of --fault-seconds"
            }
            Self::Undecided => "the linearizability of the history is undecided",
        })
    }
}

/// What a run has left when its cluster stops serving.
pub(crate) struct Records {
    pub sim: Sim,
    pub time: Duration,
    pub journal: Journal,
    pub has_connected: bool,
    pub is_checked: bool,
    /// The trace so far.
    pub events: Vec<Event>,
    /// The rest of it, in which the cluster recovers.
    pub tail: Tail,
    pub observer: Observer,
    pub findings: Vec<Finding>,
    pub lateness: Option<String>,
}

impl Records {
    /// Checks the cluster. Unless that fails, the program's `error` is the result.
    pub(crate) fn verdict(
        self,
        error: Option<String>,
        allowed: &[Mistake],
        replay_command: &str,
    ) -> Verdict {
        let vain_pass = self.vain_pass().filter(|_| error.is_none());
        let is_vain = vain_pass.is_some();
        let error = error.or(vain_pass).or_else(|| {
            let first = self.findings.iter().find(|it| !allowed.contains(&it.mistake))?;
            Some(format!(
                "{}; if that is intended, add --allow {}",
                first.summary,
                first.mistake.name()
            ))
        });
        let (failure, page) = self.check_cluster(error, replay_command);
        let doubt = match &failure {
            None => self.doubt(),
            Some((Culprit::Checker, _)) => Some(Doubt::Undecided),
            Some((Culprit::Application | Culprit::Cluster, _)) => None,
        };
        let failure = failure.map(|(culprit, message)| {
            let details = self.journal.report(FAULTS) + &self.observer.report();
            let details = details.lines().map(|line| self.observer.with_effect(line) + "\n");
            let (seconds, advice) = (self.time.as_secs_f64(), culprit.advice());
            format!(
                "{culprit} failed at {seconds:.3} s: {message}\n{advice}{}",
                String::from_iter(details)
            )
        });
        let mut warnings = if is_vain { Vec::new() } else { self.warnings(failure.is_none()) };
        warnings.extend(self.describe_findings());
        let (calls, faults) = (self.observer.calls, self.journal.faults.len());
        Verdict { calls, faults, warnings, failure, doubt, is_checked: self.is_checked, page }
    }

    fn doubt(&self) -> Option<Doubt> {
        let has_met_aimed_fault = self.sim.0.aim.get().is_some_and(|aim| aim.has_struck());
        if self.observer.calls == 0 {
            Some(if self.has_connected { Doubt::NoCall } else { Doubt::Unseen })
        } else if !self.observer.has_met_fault && !has_met_aimed_fault {
            Some(Doubt::NoFault)
        } else {
            None
        }
    }

    fn vain_pass(&self) -> Option<String> {
        let reasons = self.observer.unsupported().filter(|_| self.observer.calls == 0)?;
        Some(format!("every request was refused as unsupported:{reasons}"))
    }

    fn warnings(&self, has_passed: bool) -> Vec<String> {
        let observer = &self.observer;
        let mut warnings = Vec::from_iter(self.lateness.clone());
        if let Some(reasons) = observer.unsupported() {
            warnings.push(format!("requests were refused as unsupported:{reasons}"));
        } else if let (0, Some(failure)) = (observer.calls, observer.failed_calls.first()) {
            warnings.push(format!("no call was served. The first one failed:\n{failure}"));
        } else if observer.calls == 0 && observer.has_exited && !has_passed {
            let text = "no call arrived. Does the program use ETCD_ENDPOINTS, and reconnect after a fault?";
            warnings.push(text.to_owned());
        }
        if !has_passed {
            return warnings;
        }
        if observer.has_watched && !observer.has_written {
            let text = "the program watched keys but wrote none, so no watch could miss an event; \
                        start a writer beside it";
            warnings.push(text.to_owned());
        }
        warnings.extend(observer.safe_ttls().map(|ttl| {
            if ttl > MAX_TARGET {
                format!("no fault could expire a lease with a TTL of {ttl:?}; the limit is {MAX_TARGET:?}")
            } else {
                format!(
                    "no fault could expire a lease: from its first use, a TTL of {ttl:?} outlasts the \
                     faults; raise --fault-seconds, or add --warm-up"
                )
            }
        }));
        warnings
    }

    fn describe_findings(&self) -> Vec<String> {
        let mut texts = Vec::new();
        for (index, finding) in self.findings.iter().enumerate() {
            let count =
                |all: &[Finding]| all.iter().filter(|it| it.mistake == finding.mistake).count();
            let earlier = count(&self.findings[..index]);
            if earlier >= SHOWN_FINDINGS {
                continue;
            }
            let mut text = format!("{}, although it ran for {GRACE:?} more\n", finding.summary);
            text.extend(finding.evidence.iter().map(|line| format!("{line}\n")));
            let _ = write!(text, "  The usual fix: {}.", finding.mistake.usual_fix());
            let later = count(&self.findings[index + 1..]);
            if earlier + 1 == SHOWN_FINDINGS && later > 0 {
                let _ = write!(text, "\n  There are {later} more findings of this kind.");
            }
            texts.push(text);
        }
        texts
    }

    /// Returns the failure, if there is one, and the timeline.
    fn check_cluster(
        &self,
        error: Option<String>,
        replay_command: &str,
    ) -> (Option<(Culprit, String)>, Option<String>) {
        let Self { sim, tail, observer, findings, .. } = self;
        let mut recovery = Vec::new();
        let finish = || sim.0.cluster.finish(|it| it.finish(sim.0.injector.clients(), None));
        let (plan, mut outcome) = match catch(finish) {
            Ok(finished) => finished,
            Err(panic) => {
                return (Some((Culprit::Cluster, format!("panic in a checker at {panic}"))), None);
            }
        };
        let violation = outcome.verdict.as_ref().err();
        let failure =
            if let Some(blamed) = violation.and_then(|it| Culprit::of(it, error.is_some())) {
                recovery = tail.take();
                Some(blamed)
            } else {
                let warning = || Some(format!("warning: {}", findings.first()?.summary));
                let Some(what) = error.clone().or_else(warning) else { return (None, None) };
                outcome.verdict = Err(Violation::new(Invariant::Application, what));
                (outcome.history, outcome.simulated) = (None, self.time.as_micros() as u64);
                error.map(|error| (Culprit::Application, error))
            };
        let mut events = [&self.events[..], &recovery].concat();
        for event in &mut events {
            if let Kind::Return { number, outcome: CallOutcome::Unknown, result } = &mut event.kind
            {
                let effect = observer.effect(*number);
                result.push_str(&effect);
                event.text += &effect;
            }
        }
        (failure, Some(page(&plan, replay_command, &outcome, &events)))
    }
}
