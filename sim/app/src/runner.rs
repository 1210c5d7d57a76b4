//! Runs a test once per seed, and decides whether the application or the cluster has failed.
//!
//! However the application ends, the cluster must then recover and pass the history checks. Only if
//! it does is the application at fault. A failed seed runs again to record its timeline, which also
//! shows whether the application is deterministic. Further runs then shrink its faults.

use std::backtrace::Backtrace;
use std::collections::BTreeSet;
use std::ops::Range;
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{io, thread};

use quorate_seeds::selected_seeds;
use quorate_sim::base::watchdog::{self, Limits};
use quorate_sim::report::page::page;
use quorate_sim::report::recorder::Recorder;
use quorate_sim::run::world::session::{Session, catch};
use tokio::sync::oneshot;

use crate::aimed::leases;
use crate::cluster::{Cluster, POLL, lock};
use crate::errors::{Errors, PANIC_AT};
use crate::failure::{Details, replay_command, test_name, write_page};
use crate::journal::{FaultKey, Journal};
use crate::runtime::{Runtime, timeout};
use crate::shrink::shrink;
use crate::sim::Options;
use crate::{ClientId, Culprit, Failure, Process, Result, Sim};

/// The highest time limit.
pub(crate) const MAX_TIME: Duration = Duration::from_micros(Session::MAX_TIME);
/// The time in which a new cluster must become healthy.
pub(crate) const STARTUP_LIMIT: Duration = Duration::from_secs(60);
/// An unoptimized build copies a test's future many times while it is spawned.
pub(crate) const STACK_BYTES: usize = 64 << 20;
/// The real time after which a seed that is still running gets a notice.
const SLOW_SEED: Duration = Duration::from_secs(60);

/// Starts the test as the first client.
type Start = dyn Fn(&Sim) -> Process<()> + Sync;

/// A test that runs on a new cluster for each seed.
///
/// The variable `QUORATE_SIM_SEEDS` overrides the seeds with one (`7`) or a range (`0..1000`).
#[derive(Clone, Debug)]
#[must_use = "a test does nothing until it is run"]
pub struct Test {
    seeds: Range<u64>,
    seeded_faults: bool,
    /// `None` follows `seeded_faults`.
    aimed_faults: Option<bool>,
    is_on_tokio: bool,
    time_limit: Duration,
    shrink_limit: Duration,
}

/// The purpose of a run of a seed.
enum Purpose {
    Search,
    /// Records a failure with this culprit.
    Replay(Culprit),
    /// Tries a failure of the application with only these faults.
    Shrink(BTreeSet<FaultKey>),
}

/// One run that has failed.
struct FailedRun {
    culprit: Culprit,
    message: String,
    time: Duration,
    /// The hash of all events until the application ended.
    hash: u64,
    page: Option<String>,
    journal: Box<Journal>,
    backtrace: Option<Box<Backtrace>>,
}

impl Default for Test {
    fn default() -> Self {
        Self::new()
    }
}

impl Test {
    /// Creates a test of seeds `0..100`, with seeded faults and a limit of ten simulated minutes.
    pub fn new() -> Self {
        Self {
            seeds: 0..100,
            seeded_faults: true,
            aimed_faults: None,
            is_on_tokio: false,
            time_limit: Duration::from_secs(600),
            shrink_limit: Duration::from_secs(30),
        }
    }

    /// Sets the seeds.
    ///
    /// # Panics
    /// If the range is empty.
    #[track_caller]
    pub fn seeds(self, seeds: Range<u64>) -> Self {
        assert!(!seeds.is_empty(), "the range of seeds {seeds:?} is empty");
        Self { seeds, ..self }
    }

    /// Sets whether the seed injects faults. It always decides latencies and the order of tasks.
    pub fn seeded_faults(self, seeded_faults: bool) -> Self {
        Self { seeded_faults, ..self }
    }

    /// Sets whether the seed also aims faults at the application's leases, locks, deadlines, writes
    /// and watches. They last as long as its TTLs and deadlines require, and do not count toward
    /// the time limit. No member's clock then runs fast, so no lease expires early.
    ///
    /// They are on by default, unless [`Self::seeded_faults`] is off.
    pub fn aimed_faults(self, aimed_faults: bool) -> Self {
        Self { aimed_faults: Some(aimed_faults), ..self }
    }

    /// Gives the test and each process a tokio runtime on the simulated clock, so that they can use
    /// tokio's tasks, timers and `select!`.
    ///
    /// # Panics
    /// If the build lacks `--cfg madsim`, or `--cfg tokio_unstable`, which seeds tokio.
    #[cfg(feature = "tokio-bridge")]
    #[track_caller]
    pub fn on_tokio(self) -> Self {
        let is_on_tokio = cfg!(all(madsim, tokio_unstable));
        assert!(
            is_on_tokio,
            "`Test::on_tokio` needs two flags. Run the test with\n\n    \
             RUSTFLAGS=\"--cfg madsim --cfg tokio_unstable\" cargo test\n"
        );
        Self { is_on_tokio, ..self }
    }

    /// Sets the real time for finding the faults that a failure needs. The default is 30 s, and
    /// zero disables shrinking.
    pub fn shrink_limit(self, limit: Duration) -> Self {
        Self { shrink_limit: limit.min(MAX_TIME), ..self }
    }

    /// Sets the simulated time after which an unfinished test fails.
    ///
    /// # Panics
    /// If it exceeds 24 hours.
    #[track_caller]
    pub fn time_limit(self, time_limit: Duration) -> Self {
        assert!(time_limit <= MAX_TIME, "the time limit {time_limit:?} exceeds 24 hours");
        Self { time_limit, ..self }
    }

    /// Runs `test` for each seed, starting when the cluster has elected its first leader.
    ///
    /// # Panics
    /// With the report of the first seed that fails, and like [`Self::try_run`].
    #[track_caller]
    pub fn run(self, test: impl AsyncFn(Sim) -> Result + Send + Sync + 'static) {
        if let Err(failure) = self.try_run(test) {
            panic!("{failure}");
        }
    }

    /// Like [`Self::run`], but returns the failure.
    ///
    /// # Panics
    /// If the build lacks `--cfg madsim`, or `QUORATE_SIM_SEEDS` is invalid.
    pub fn try_run(
        self,
        test: impl AsyncFn(Sim) -> Result + Send + Sync + 'static,
    ) -> Result<(), Failure> {
        let test = Arc::new(test);
        self.run_seeds(&move |sim: &Sim| {
            let (test, handle) = (Arc::clone(&test), sim.clone());
            sim.spawn("the test", async move |_| {
                let result = test(handle.clone()).await;
                // No process may notice that the test has dropped its variables.
                let injector = &handle.0.injector;
                (1..injector.clients()).for_each(|client| injector.kill(ClientId(client)));
                result
            })
        })
    }

    fn run_seeds(&self, start: &Start) -> Result<(), Failure> {
        let test = test_name();
        let run = |seed, purpose, deadline| {
            let errors = Errors::new(seed, replay_command(&test, seed));
            on_new_thread(&errors, deadline, || self.run_seed(start, &errors, purpose))
        };
        for seed in selected_seeds().unwrap_or_else(|| self.seeds.clone()) {
            let Err(FailedRun { culprit, message, time, hash, backtrace, mut journal, .. }) =
                run(seed, Purpose::Search, None)
            else {
                continue;
            };
            let replay = run(seed, Purpose::Replay(culprit), None).err();
            let is_reproducible = replay
                .as_ref()
                .is_some_and(|replay| replay.hash == hash && replay.message == message);
            let page = replay.and_then(|replay| {
                journal = replay.journal; // It has the calls too.
                replay.page
            });
            let page = page.ok_or_else(|| io::Error::other("the second run recorded no failure"));
            let timeline = page.and_then(|page| write_page(&test, seed, &page));
            let shrinks =
                is_reproducible && culprit == Culprit::Application && !self.shrink_limit.is_zero();
            let journal = if shrinks && !journal.keys().is_empty() {
                shrink(&message, *journal, self.shrink_limit, |faults, deadline| {
                    let failed = run(seed, Purpose::Shrink(faults), Some(deadline)).err()?;
                    Some((failed.message, *failed.journal))
                })
            } else {
                journal.report("Faults")
            };
            let details =
                Box::new(Details { test, backtrace, journal, is_on_tokio: self.is_on_tokio });
            return Err(Failure {
                seed,
                culprit,
                message,
                time,
                is_reproducible,
                timeline,
                details,
            });
        }
        Ok(())
    }

    fn run_seed(
        &self,
        start: &Start,
        errors: &Arc<Errors>,
        purpose: Purpose,
    ) -> Result<(), FailedRun> {
        let seed = errors.seed;
        let (replay, allowed_faults) = match purpose {
            Purpose::Search => (None, None),
            Purpose::Replay(culprit) => (Some(culprit), None),
            Purpose::Shrink(faults) => (None, Some(faults)),
        };
        let is_shrinking = allowed_faults.is_some();
        let options = Options {
            is_live: false,
            #[cfg(feature = "tokio-bridge")]
            is_on_tokio: self.is_on_tokio,
            records_calls: is_shrinking || replay.is_some(),
            allowed_faults,
        };
        let runtime = Runtime::new(seed);
        let recorder = replay.map(|_| Recorder::default());
        let reader = recorder.as_ref().map(Recorder::reader);
        let session = Session::new(seed, reader);
        let sim = runtime.block_on(async {
            Sim::new(Cluster::new(session, Duration::ZERO), Arc::clone(errors), options)
        });
        let (cluster, injector) = (&sim.0.cluster, &sim.0.injector);
        let (watched, command) = (Arc::clone(cluster), errors.replay_command.clone());
        errors.observe_panics();
        let _watchdog = watchdog::watch(Limits::SEARCH, move |stuck| {
            let culprit = if watched.is_busy() { Culprit::Cluster } else { Culprit::Application };
            format!(
                "seed {seed}: {culprit} failed: {}\n{}replay: {command}",
                stuck.what, stuck.backtrace
            )
        });

        // After a panic, madsim drops this future only in the next `block_on`.
        let supervise = self.supervise(start, &sim);
        let panic = catch(|| runtime.block_on(supervise)).err();
        let error = errors.first().or(panic.map(|panic| format!("{PANIC_AT}{panic}")));
        if errors.first().is_some_and(|error| !error.starts_with(PANIC_AT)) {
            errors.take_backtrace(); // The application has caught that panic.
        }

        let journal = Box::new(sim.take_journal());

        // Destructors run while the clock still exists, and close their streams.
        (0..injector.clients()).for_each(|client| injector.kill(ClientId(client)));
        injector.background.kill();
        let (time, hash) = runtime.block_on(async {
            (cluster.elapsed(), cluster.with(|session| session.hash()).unwrap_or_default())
        });

        // The timeline of a failed application ends with its failure.
        let verdict = error.clone().filter(|_| replay == Some(Culprit::Application));
        // While shrinking, only the application is checked.
        let verdict = verdict.or(is_shrinking.then(String::new));
        let finished = catch(|| cluster.finish(|it| it.finish(injector.clients(), verdict)));
        let failed = |culprit, message, time, page| {
            let backtrace = errors.take_backtrace();
            Err(FailedRun { culprit, message, time, hash, page, journal, backtrace })
        };
        let (plan, mut outcome) = match finished {
            Ok(finished) => finished,
            Err(panic) => {
                return failed(
                    Culprit::Cluster,
                    format!("panic in a checker at {panic}"),
                    time,
                    None,
                );
            }
        };
        let violation = outcome.verdict.as_ref().err();
        let blamed = violation.and_then(|it| Culprit::of(it, error.is_some()));
        let (culprit, message, time) = match (blamed, error) {
            (Some((culprit, message)), _) => {
                let micros = violation.and_then(|it| it.time).unwrap_or(outcome.simulated);
                (culprit, message, Duration::from_micros(micros))
            }
            (None, Some(error)) => {
                outcome.history = None; // It would repeat each call, as its member saw it.
                (Culprit::Application, error, time)
            }
            (None, None) => return Ok(()),
        };
        let page =
            recorder.map(|it| page(&plan, &errors.replay_command, &outcome, &it.take().events));
        failed(culprit, message, time, page)
    }

    /// Waits until the test ends, or a process or the cluster fails.
    async fn supervise(&self, start: &Start, sim: &Sim) {
        // The cluster wakes its task often, and madsim registers a timer again at each poll.
        let (shared, (stop, stopped)) = (Arc::clone(&sim.0), oneshot::channel());
        sim.0.injector.background.spawn(async move {
            shared.cluster.run(|| shared.errors.is_abandoned.load(Relaxed)).await;
            let _ = stop.send(());
        });
        tokio::select! {
            biased;
            _ = stopped => {}
            () = sim.0.failed.notified() => {}
            error = self.run_application(start, sim) => {
                error.into_iter().for_each(|error| sim.0.errors.add(error));
            }
        }
    }

    /// Runs the test, and returns an error if it exceeds the time limit.
    async fn run_application(&self, start: &Start, sim: &Sim) -> Option<String> {
        if timeout(STARTUP_LIMIT, sim.stay_healthy(Duration::ZERO)).await.is_none() {
            sim.0.cluster.with(|session| session.fail("no first leader was elected".to_owned()));
            return None;
        }
        if self.aimed_faults.unwrap_or(self.seeded_faults) {
            sim.start_aimed_faults(MAX_TIME);
            sim.0.injector.background.spawn(leases::extend_calm_minutes(sim.clone()));
        }
        if self.seeded_faults {
            sim.start_seeded_faults();
        }
        let limit = self.time_limit;
        let (cluster, mut test, mut left) = (&sim.0.cluster, pin!(start(sim).join()), limit);
        let end = cluster.elapsed() + limit;
        while timeout(left, &mut test).await.is_none() {
            let now = cluster.elapsed();
            let aimed = sim.0.aim.get().map(|aim| aim.active_time(now)).unwrap_or_default();
            if now < end + aimed {
                left = POLL.max(end + aimed - now);
                continue;
            }
            let last = lock(&sim.0.last_error).take();
            let last = last.map(|status| format!("\nThe last call that failed: {status}"));
            return Some(format!(
                "the test has not finished after {limit:?}; it hangs, or needs a higher \
                 `time_limit`{}",
                last.unwrap_or_default()
            ));
        }
        None
    }
}

/// Gives a run its own thread, because madsim can seed the hash maps of a thread only once.
/// That thread has no real clock, so this one abandons the run at `deadline`.
fn on_new_thread<T: Send>(
    errors: &Errors,
    deadline: Option<Instant>,
    run: impl FnOnce() -> T + Send,
) -> T {
    let (running, ended) = mpsc::channel::<()>();
    let run = move || {
        let _running = running;
        run()
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, run);
        if let Some(deadline) = deadline {
            let _ = ended.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            errors.is_abandoned.store(true, Relaxed);
        }
        if ended.recv_timeout(SLOW_SEED) == Err(RecvTimeoutError::Timeout) {
            errors.print(&format!(
                "still running after {SLOW_SEED:?}. If it hangs, look for `block_on`, a blocking \
                 lock that is held across an await, or a loop that never sleeps"
            ));
        }
        thread.expect("a thread starts").join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

#[cfg(test)]
mod tests {
    use quorate_core::api::etcdserverpb::{PutRequest, WatchCreateRequest};
    use quorate_core::router::Request;
    use quorate_core::watch::WatchInput;

    use super::*;

    #[test]
    fn a_violation_is_blamed_on_the_cluster_even_if_the_application_fails() {
        let result = Test::new().seeded_faults(false).try_run(async |sim| {
            let server = sim.0.cluster.connect(0).unwrap();
            let mut stream = server.open_watches(false).await.unwrap();
            let watch = WatchCreateRequest { key: "a".into(), ..Default::default() };
            server.send_to_hub(WatchInput::Create(stream.id, watch));
            stream.next().await.unwrap();
            // The hub now believes that revision 2 changes nothing.
            server.send_to_hub(WatchInput::Published {
                changes: vec![],
                revision: 2,
                compacted: 0,
            });
            server.send_to_hub(WatchInput::Progress(stream.id));
            let put = PutRequest { key: "a".into(), ..Default::default() };
            server.call(Request::Put(put), false).await.unwrap();
            Err("an event is missing".into())
        });
        let failure = result.unwrap_err();
        assert!(failure.to_string().starts_with("seed 0: the cluster failed at "), "{failure}");
        assert!(failure.is_reproducible && failure.timeline.is_ok(), "{failure}");
    }
}
