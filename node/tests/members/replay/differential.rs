//! Runs random requests on etcd, pairs its WAL with an earlier database, and compares our conversion
//! with what etcd recovers from the same files. A blocked conversion must match after its remedy.
//!
//! `REPLAY_SEEDS=0..200` selects the seeds, and `REPLAY_ETCD` a single etcd binary. `--nocapture`
//! shows how many were blocked. Member IDs depend on the time, so a seed's results can vary.

use std::collections::BTreeMap;
use std::{env, fs, thread};

use parking_lot::Mutex;

use super::client::Client;
use super::state::State;
use super::workload::Workload;
use super::{database, etcd, persist, programs};

const THREADS: usize = 4;

#[test]
fn the_conversion_matches_what_etcd_recovers() {
    let range = env::var("REPLAY_SEEDS").unwrap_or_else(|_| "0..8".to_owned());
    let range = quorate_seeds::parse_seeds(&range).expect("REPLAY_SEEDS is a range such as 0..200");
    let all = |_| programs("the_conversion_matches_what_etcd_recovers");
    for program in env::var("REPLAY_ETCD").map_or_else(all, |program| vec![program]) {
        let seeds = Mutex::new(range.clone());
        let (count, blocked) = (seeds.lock().clone().count(), Mutex::new(BTreeMap::new()));
        let work = || {
            for seed in std::iter::from_fn(|| seeds.lock().next()) {
                if let Some(cause) = compare(&program, seed) {
                    *blocked.lock().entry(cause).or_insert(0) += 1;
                }
            }
        };
        thread::scope(|scope| (0..THREADS).for_each(|_| drop(scope.spawn(work))));
        let blocked = blocked.into_inner();
        let total: usize = blocked.values().sum();
        println!("{program}: {total} of {count} seeds were blocked: {blocked:#?}");
        assert!(total <= count / 2 + 2, "too few conversions were compared");
    }
}

/// Returns the cause if the conversion was blocked.
fn compare(program: &str, seed: u64) -> Option<String> {
    let mut etcd = etcd(program).with("--strict-reconfig-check=false");
    // Only a JWT can have an outdated auth revision.
    if seed % 2 == 1 {
        let key = etcd.data.with_file_name("key");
        fs::write(&key, "secret").unwrap();
        etcd = etcd.with(&format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.display()));
    }
    let (has_snapshot, mut command) = (seed % 5 == 4, etcd.command());
    command.args(has_snapshot.then_some("--snapshot-count=20"));
    etcd.run_command(command);
    let mut workload = Workload::new(&etcd, seed);
    let (before, after) = (workload.dice.below(60), 10 + workload.dice.below(50));
    workload.run(before);
    if has_snapshot {
        etcd.kill();
        etcd.run();
        workload.client = Client::new(&etcd);
    }
    let earlier = workload.client.database();
    workload.history.push("the database ends here".to_owned());
    workload.run(after);
    etcd.kill();
    fs::write(database(&etcd), earlier).unwrap();

    let mut cause = None;
    let ours = State::converted(&etcd).or_else(|error| {
        persist(&mut etcd, &error, &["--snapshot-count=1"]);
        cause = error.split(';').next().and_then(|it| it.rsplit(": ").next()).map(str::to_owned);
        State::converted(&etcd)
    });
    etcd.run();
    let differences = ours.map_or_else(|it| vec![it], |it| it.differences(State::served(&etcd)));
    let history = workload.history.join("\n");
    assert!(differences.is_empty(), "{history}\nseed {seed} of {program}: {differences:#?}");
    cause
}
