//! Any text is either rejected, or parses to an experiment or to a plan that round-trips.

use std::fs;
use std::path::Path;

use quorate_fuzz::fuzz::Fuzz;
use quorate_sim::plan::Plan;
use quorate_sim::run::startup::StartupPlan;
use quorate_sim::search::experiment::Experiment;

const WORDS: [&str; 24] = [
    "fault 1 at 1s for 1s ",
    "op 1 client 0 think 1s ",
    "expect ",
    "when 3 syncs nth 9 after 1s ",
    "txn if ",
    " then ",
    " else ",
    " end",
    " and ",
    "range k0..",
    "put k1 size 8",
    "lease l-3",
    "isolate 2 with 0 out drops",
    "members ",
    "18446744073709551615",
    "us",
    "ms",
    "s",
    "..",
    "#",
    "\n",
    "at least 1 ",
    "user ",
    "keep l1 every 300ms times 8",
];

fn stored() -> Vec<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../traces/regressions");
    let mut files: Vec<_> = fs::read_dir(folder).expect("stored plans").flatten().collect();
    files.sort_by_key(fs::DirEntry::file_name);
    files.iter().map(|file| fs::read_to_string(file.path()).expect("a plan")).collect()
}

#[test]
fn fuzz_plans() {
    // Each line becomes a fault or an operation, which are much larger than its shortest text.
    let seeds = stored().into_iter().chain((1..20).map(|seed| Plan::draw(seed).to_string()));
    let released = [
        include_str!("../released/8d68eb8c/seed-12.format-2.plan"),
        include_str!("../released/8d68eb8c/seed-29.format-3.plan"),
    ];
    let seeds = seeds.chain(released.map(str::to_owned));
    Fuzz::new("plans").seeds(seeds).words(WORDS).memory(1000).tried(5000).run(|text| {
        match String::from_utf8_lossy(text).parse::<Plan>() {
            Ok(plan) => assert_eq!(plan.to_string().parse(), Ok(plan)),
            Err(error) => assert!(!error.to_string().is_empty()),
        }
    });
}

#[test]
fn fuzz_startup_plans() {
    let seeds = (1..20).map(|seed| StartupPlan::draw(seed).to_string());
    let words = ["old-handshake\n", "no-probe\n", " overlap ", "18446744073709551615", "#", "\n"];
    Fuzz::new("startup-plans").seeds(seeds).words(words).tried(5000).run(|text| {
        match String::from_utf8_lossy(text).parse::<StartupPlan>() {
            Ok(plan) => assert_eq!(plan.to_string().parse(), Ok(plan)),
            Err(error) => assert!(!error.to_string().is_empty()),
        }
    });
}

#[test]
fn fuzz_experiments() {
    let seeds = Experiment::SHIPPED.iter().map(|(_, text)| *text);
    let words = ["vary $x 1 2\n", "$x", "case a b: ", " | ", "seeds 1..", "model leader-crash\n"];
    let fuzz = Fuzz::new("experiments").seeds(seeds).words(words.into_iter().chain(WORDS));
    // Each of up to 256 variants has its own plan.
    fuzz.memory(256 * 1000).tried(2000).run(|text| {
        if let Err(error) = String::from_utf8_lossy(text).parse::<Experiment>() {
            assert!(!error.to_string().is_empty());
        }
    });
}
