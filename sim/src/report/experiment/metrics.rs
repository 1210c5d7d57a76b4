//! The quantities that are reported for each variant, and their statistics.

use crate::base::time::{MILLI, Micros};
use crate::search::experiment::{Run, Variant};

/// A quantity, of which a run yields any number of samples.
#[derive(Clone, Copy)]
pub(crate) struct Metric {
    /// Its name in CSV files and legends.
    pub name: &'static str,
    samples: fn(&Run) -> Vec<f64>,
}

pub(crate) const LEADERLESS: Metric =
    Metric { name: "leaderless_ms", samples: |run| vec![millis(run.leaderless)] };
/// 1 if a run ended without a leader, so that its time without one is only a lower bound.
pub(crate) const NO_LEADER: Metric =
    Metric { name: "no_leader", samples: |run| vec![f64::from(run.leader.is_none())] };
/// The time without a leader, of the runs that ended with one.
pub(crate) const RECOVERED: Metric = Metric {
    samples: |run| Vec::from_iter(run.leader.map(|_| millis(run.leaderless))),
    ..LEADERLESS
};
pub(crate) const TERMS: Metric = Metric { name: "terms", samples: |run| vec![run.terms as f64] };
pub(crate) const MESSAGES: Metric =
    Metric { name: "messages", samples: |run| vec![run.messages as f64] };
pub(crate) const SUCCEEDED: Metric =
    Metric { name: "succeeded", samples: |run| requests(run, true) };
pub(crate) const FAILED: Metric = Metric { name: "failed", samples: |run| requests(run, false) };
pub(crate) const READS: Metric = Metric { name: "read_ms", samples: |run| latencies(run, false) };
pub(crate) const WRITES: Metric = Metric { name: "write_ms", samples: |run| latencies(run, true) };
/// Those with one sample per run.
pub(crate) const PER_RUN: [Metric; 6] = [LEADERLESS, NO_LEADER, TERMS, MESSAGES, SUCCEEDED, FAILED];

/// At least one sample, in ascending order.
pub(crate) struct Samples(Vec<f64>);

impl Metric {
    pub(crate) fn of_run(self, run: &Run) -> Vec<f64> {
        (self.samples)(run)
    }

    pub(crate) fn of(self, variant: &Variant) -> Option<Samples> {
        let mut samples: Vec<f64> = passed(variant).flat_map(self.samples).collect();
        samples.sort_by(f64::total_cmp);
        (!samples.is_empty()).then_some(Samples(samples))
    }
}

impl Samples {
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn mean(&self) -> f64 {
        self.0.iter().sum::<f64>() / self.0.len() as f64
    }

    /// Returns the smallest sample that is at least as large as `percent` of them.
    pub(crate) fn percentile(&self, percent: usize) -> f64 {
        self.0[(self.0.len() * percent).div_ceil(100).saturating_sub(1)]
    }
}

/// Returns the runs whose measurements are complete.
pub(crate) fn passed(variant: &Variant) -> impl Iterator<Item = &Run> {
    variant.runs.iter().filter(|run| run.violation.is_none())
}

pub(crate) fn millis(time: Micros) -> f64 {
    time as f64 / MILLI as f64
}

fn requests(run: &Run, succeeded: bool) -> Vec<f64> {
    vec![run.requests.iter().filter(|it| it.latency.is_some() == succeeded).count() as f64]
}

fn latencies(run: &Run, is_write: bool) -> Vec<f64> {
    let requests = run.requests.iter().filter(|request| request.is_write == is_write);
    requests.filter_map(|request| request.latency.map(millis)).collect()
}

#[cfg(test)]
mod tests {
    use super::Samples;

    #[test]
    fn percentiles_are_by_nearest_rank() {
        let samples = Samples(vec![1.0, 2.0, 3.0, 10.0]);
        let percentiles = [0, 25, 50, 51, 99, 100].map(|percent| samples.percentile(percent));
        assert_eq!((percentiles, samples.mean()), ([1.0, 1.0, 2.0, 3.0, 10.0, 10.0], 4.0));
    }
}
