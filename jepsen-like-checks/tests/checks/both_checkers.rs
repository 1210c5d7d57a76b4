//! Differential test of the guided and WGL checkers: whenever both reach a verdict, they must
//! agree.
//!
//! The two are independent, so a bug in one shows up as a disagreement. The guided checker must
//! accept every legal history, while WGL may exhaust its budget.

use quorate_checks::history::{History, Outcome, Record};
use quorate_checks::linearizable::guided::Passes;
use quorate_checks::linearizable::{Budget, Undecided, Verdict, guided, wgl};
use quorate_checks::revision;

use crate::generate::{self, Shape};
use crate::mutate;

/// Counts each combination of verdicts.
#[derive(Default, Debug)]
struct Tally {
    both_legal: usize,
    both_illegal: usize,
    only_guided_sure: usize,
    only_wgl_sure: usize,
    none_sure: usize,
    /// Errors contradict each other, which only WGL detects.
    only_errors_conflict: usize,
    took_effect: usize,
}

impl Tally {
    fn add(&mut self, history: &History, label: &str) {
        let budget = Budget { steps: 20_000, states: 20_000 };
        let guided_verdict = guided::check(history, budget, Passes::InTurn);
        if let Err(fault) = revision::real_time(history) {
            assert!(
                matches!(guided_verdict, Verdict::Illegal(_)),
                "{label}: {fault}, but guided: {guided_verdict}"
            );
        }
        let wgl_verdict = wgl::check(history, budget);
        *match (&guided_verdict, &wgl_verdict) {
            (Verdict::Linearizable(counters), Verdict::Linearizable(_)) => {
                self.took_effect += counters.took_effect;
                &mut self.both_legal
            }
            (Verdict::Illegal(_), Verdict::Illegal(_)) => &mut self.both_illegal,
            (Verdict::Unknown(_), Verdict::Unknown(_)) => &mut self.none_sure,
            (_, Verdict::Unknown(_)) => &mut self.only_guided_sure,
            (Verdict::Unknown(_), _) => &mut self.only_wgl_sure,
            (Verdict::Linearizable(_), Verdict::Illegal(_))
                if is_legal_without_errors(history, budget) =>
            {
                &mut self.only_errors_conflict
            }
            (Verdict::Linearizable(_) | Verdict::Illegal(_), _) => {
                let text = history.write(Vec::new()).expect("memory");
                let text = String::from_utf8_lossy(&text);
                panic!("{label}:\nguided: {guided_verdict}\nwgl: {wgl_verdict}\n{text}");
            }
        } += 1;
    }
}

/// Whether WGL stops rejecting the history once all errors but "future revision" are removed. The
/// guided checker verifies such errors one by one, but not against each other.
fn is_legal_without_errors(history: &History, budget: Budget) -> bool {
    let mut records = history.clone().into_records();
    records.retain(|record| match record {
        Record::Operation(operation) => !matches!(
            (&operation.request, &operation.outcome),
            (_, Outcome::Rejected { rejection, .. }) if !rejection.message.contains("future")
        ),
        _ => true,
    });
    let without = History::of(records).expect("well formed");
    !matches!(wgl::check(&without, budget), Verdict::Illegal(_))
}

fn shapes() -> Vec<Shape> {
    let calm = Shape {
        clients: 4,
        operations: 40,
        keys: 3,
        writes: 500,
        deletes: 250,
        ranges: 400,
        serializable: 200,
        unknown: 0,
        rejected: 50,
        values: u64::MAX,
        pause: 60,
        ..Shape::default()
    };
    let txns = Shape { txns: 400, ..calm };
    let leases = Shape { leases: 250, expiries: 100, recorded_expiries: 300, keys: 4, ..calm };
    let all = Shape { txns: 250, compactions: 80, ..leases };
    vec![
        calm,
        Shape { unknown: 120, ..calm },
        Shape { unknown: 120, values: 2, keys: 2, ..calm },
        Shape { unknown: 300, operations: 20, deletes: 400, values: 3, ..calm },
        Shape { unknown: 250, operations: 25, writes: 800, keys: 4, ..calm },
        Shape { clients: 8, operations: 60, unknown: 60, pause: 10, ..calm },
        Shape { clients: 2, operations: 14, unknown: 300, keys: 1, values: 1, ..calm },
        Shape { unknown: 400, operations: 16, writes: 700, keys: 2, ..calm },
        Shape { unknown: 350, operations: 18, writes: 700, keys: 3, deletes: 500, ..calm },
        txns,
        Shape { unknown: 150, operations: 25, ..txns },
        Shape { unknown: 250, operations: 15, values: 2, keys: 2, ..txns },
        Shape { compactions: 150, ranges: 200, rejected: 0, ..calm },
        Shape { compactions: 150, unknown: 150, operations: 25, ..calm },
        leases,
        Shape { recorded_expiries: 1000, ..leases },
        Shape { recorded_expiries: 0, operations: 25, expiries: 150, ..leases },
        Shape { unknown: 120, operations: 20, ..leases },
        all,
        Shape { unknown: 100, operations: 22, ..all },
    ]
}

/// Shapes that mix indeterminate writes with leases and transactions, so a gap may depend on any
/// key.
fn hard_gaps() -> Vec<Shape> {
    let leases =
        Shape { leases: 300, expiries: 150, recorded_expiries: 500, unknown: 200, ..shapes()[0] };
    let leases = Shape { operations: 18, clients: 4, keys: 2, ranges: 200, ..leases };
    let txns = Shape { txns: 400, unknown: 300, operations: 16, keys: 2, ..shapes()[0] };
    let both = Shape { txns: 250, ..leases };
    vec![
        leases,
        Shape { recorded_expiries: 0, expiries: 250, writes: 800, ..leases },
        Shape { recorded_expiries: 1000, expiries: 250, serializable: 0, ..leases },
        Shape { leases: 500, unknown: 300, keys: 1, values: 1, ..leases },
        txns,
        Shape { txns: 800, values: 2, deletes: 400, ..txns },
        Shape { txns: 500, keys: 4, clients: 8, pause: 10, ..txns },
        both,
        Shape { unknown: 400, operations: 14, writes: 800, ..both },
        Shape { keys: 4, compactions: 100, operations: 25, unknown: 120, ..both },
        Shape { recorded_expiries: 0, values: 2, deletes: 400, unknown: 300, ..both },
    ]
}

/// Runs both checkers on legal and corrupted histories of each shape.
fn run_both(shapes: Vec<Shape>, seeds: std::ops::Range<u64>) -> (Tally, Tally) {
    let (mut legal, mut corrupted) = (Tally::default(), Tally::default());
    for (number, shape) in shapes.into_iter().enumerate() {
        for seed in seeds.clone() {
            let history = generate::history(shape, seed);
            let label = format!("shape {number}, seed {seed}");
            legal.add(&history, &label);
            assert!(revision::sessions(&history).is_ok(), "{label}");
            // Usually one to three corruptions, but occasionally many.
            let max_corruptions = if seed % 10 == 0 { 30 } else { 3 };
            corrupted.add(
                &mutate::corrupted(&history, seed, max_corruptions),
                &format!("corrupted {label}"),
            );
        }
    }
    println!("legal: {legal:?}\ncorrupted: {corrupted:?}");
    assert_eq!(legal.both_illegal, 0, "a legal history was found illegal");
    assert_eq!(legal.only_wgl_sure + legal.none_sure, 0, "the guided checker gave up");
    assert_eq!(corrupted.only_wgl_sure, 0, "the guided checker gave up");
    (legal, corrupted)
}

#[test]
fn checkers_agree() {
    let (legal, corrupted) = run_both(shapes(), 0..700);
    assert!(legal.both_legal > 6_000 && legal.took_effect > 3_500, "too easy: {legal:?}");
    assert!(corrupted.both_illegal > 2_500 && corrupted.both_legal > 1_500, "{corrupted:?}");
}

#[test]
fn checkers_agree_on_indeterminate_writes_with_leases_and_transactions() {
    let (legal, corrupted) = run_both(hard_gaps(), 0..500);
    assert!(legal.both_legal > 4_000 && legal.took_effect > 1_500, "too easy: {legal:?}");
    assert!(corrupted.both_illegal > 1_500 && corrupted.both_legal > 1_000, "{corrupted:?}");
}

#[test]
fn checkers_agree_when_transactions_put_and_delete_a_key() {
    let repeating = shapes().into_iter().chain(hard_gaps()).filter(|shape| shape.txns > 0);
    let repeating = repeating.map(|shape| Shape { repeats: 500, ..shape });
    let (legal, corrupted) = run_both(repeating.collect(), 0..300);
    assert!(legal.both_legal > 2_000 && legal.took_effect > 500, "too easy: {legal:?}");
    assert!(corrupted.both_illegal > 1_000, "{corrupted:?}");
}

/// Run with `SEEDS=100000 cargo test -p quorate-checks --release -- --ignored --nocapture
/// soak`. `FROM=50000` sets the first seed.
#[test]
#[ignore = "a soak test of configurable length"]
fn soak() {
    let number = |name| std::env::var(name).ok().and_then(|number| number.parse().ok());
    let all = shapes().into_iter().chain(hard_gaps()).collect();
    run_both(all, number("FROM").unwrap_or(700)..number("SEEDS").unwrap_or(10_000));
}

/// These histories are too large for WGL, and have as many indeterminate writes as a run with heavy
/// faults. The guided checker must accept them, and detect one lost write.
#[test]
fn the_guided_checker_decides_large_histories() {
    let shape = Shape {
        clients: 20,
        operations: 3_000,
        keys: 10,
        writes: 500,
        deletes: 200,
        ranges: 300,
        serializable: 100,
        unknown: 80,
        rejected: 20,
        values: u64::MAX,
        pause: 60,
        ..Shape::default()
    };
    for seed in 0..12 {
        let history = generate::history(shape, seed);
        let verdict = guided::check(&history, Budget::default(), Passes::InTurn);
        let Verdict::Linearizable(counters) = verdict else { panic!("seed {seed}: {verdict}") };
        assert!(counters.took_effect > 20 && counters.steps < 1_000_000, "seed {seed}: {counters}");
        let verdict =
            guided::check(&mutate::with_lost_write(&history), Budget::default(), Passes::InTurn);
        assert!(matches!(verdict, Verdict::Illegal(_)), "seed {seed}: {verdict}");
    }
}

/// With leases and transactions, a wrong choice at one gap may be refuted only many gaps later.
#[test]
fn the_guided_checker_decides_large_histories_with_leases_and_transactions() {
    let shape = Shape {
        clients: 20,
        operations: 20_000,
        keys: 200,
        writes: 500,
        deletes: 100,
        ranges: 20,
        serializable: 100,
        unknown: 10,
        rejected: 5,
        values: u64::MAX,
        pause: 60,
        txns: 150,
        repeats: 0,
        leases: 50,
        expiries: 5,
        recorded_expiries: 1000,
        compactions: 1,
    };
    for seed in 0..6 {
        let history = generate::history(shape, seed);
        let verdict = guided::check(&history, Budget::default(), Passes::InTurn);
        let Verdict::Linearizable(counters) = verdict else { panic!("seed {seed}: {verdict}") };
        println!("seed {seed}: {counters}");
        assert!(counters.took_effect > 20 && counters.steps < 1_000_000, "seed {seed}: {counters}");
    }
}

/// Even the choice among several violations must be the same.
#[test]
fn parallel_and_sequential_passes_return_the_same_verdict() {
    let budget = Budget { steps: 20_000, states: 0 };
    let (mut legal, mut illegal) = (0, 0);
    let mut compare = |history: &History| {
        let sequential = guided::check(history, budget, Passes::InTurn);
        let parallel = guided::check(history, budget, Passes::AtOnce);
        assert_eq!(sequential, parallel);
        match sequential {
            Verdict::Linearizable(_) => legal += 1,
            Verdict::Illegal(_) => illegal += 1,
            Verdict::Unknown(reason) => panic!("{reason}"),
        }
    };
    for shape in shapes().into_iter().chain(hard_gaps()) {
        for seed in 0..60 {
            let history = generate::history(shape, seed);
            compare(&history);
            // Many violations at once, to test which one is reported.
            compare(&mutate::corrupted(&history, seed, 8));
        }
    }
    assert!(legal > 2_000 && illegal > 1_000, "too easy: {legal} legal, {illegal} illegal");
}

#[test]
fn wgl_is_fast_with_little_concurrency() {
    let shape = Shape { operations: 20_000, clients: 3, ..shapes()[0] };
    let verdict = wgl::check(&generate::history(shape, 1), Budget::default());
    let Verdict::Linearizable(counters) = verdict else { panic!("{verdict}") };
    assert!(counters.steps < 100_000, "{counters}");
}

#[test]
fn an_exhausted_budget_gives_an_unknown_verdict() {
    let history = generate::history(shapes()[1], 1);
    let few_steps = Budget { steps: 10, states: 1_000 };
    assert_eq!(
        guided::check(&history, few_steps, Passes::InTurn),
        Verdict::Unknown(Undecided::Steps(10))
    );
    assert_eq!(wgl::check(&history, few_steps), Verdict::Unknown(Undecided::Steps(10)));
    let few_states = Budget { steps: 1_000, states: 10 };
    assert_eq!(wgl::check(&history, few_states), Verdict::Unknown(Undecided::States(10)));
}
