//! Stretches a plan for a program whose elections take longer than those of the Python solution.

use crate::protocol::Millis;

/// The longest failover, from one leader to the next, for which the themes are written.
const USUAL_FAILOVER: Millis = 250;
/// A shorter time is about the latency of messages and writes, which is the same for all programs.
const MIN_SCALED: Millis = 30;
/// The steps are coarse, so that a small change of a program does not change its plans.
const PERCENTAGES: [u64; 9] = [100, 140, 200, 280, 400, 560, 800, 1100, 1600];

/// A percentage of the usual times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Pace(u64);

impl Pace {
    pub(crate) const USUAL: Self = Self(PERCENTAGES[0]);
    pub(crate) const SLOWEST: Self = Self(PERCENTAGES[PERCENTAGES.len() - 1]);

    /// Takes the times at which nodes won, in a run that cuts off each new leader.
    pub(crate) fn of_elections(times: &[Millis]) -> Self {
        let starts = [0].iter().chain(times);
        let mut failovers = Vec::from_iter(starts.zip(times).map(|(start, end)| end - start));
        failovers.sort_unstable();
        let Some(median) = failovers.get(failovers.len() / 2) else { return Self::USUAL };
        let mut paces = PERCENTAGES.into_iter().map(Self);
        paces.find(|pace| *median <= pace.scale(USUAL_FAILOVER)).unwrap_or(Self::SLOWEST)
    }

    pub(crate) fn scale(self, time: Millis) -> Millis {
        if time < MIN_SCALED { time } else { time * self.0 / 100 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pace_follows_the_typical_failover() {
        assert_eq!(Pace::of_elections(&[]), Pace::USUAL);
        assert_eq!(Pace::of_elections(&[200, 400, 1400, 1600]), Pace::USUAL);
        assert_eq!(Pace::of_elections(&[100, 1800, 3500]).scale(1000), 8000);
        assert_eq!(Pace::of_elections(&[9000]), Pace::SLOWEST);
    }
}
