//! Tests which reactions to storage faults are acceptable.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use super::{Guarantees, StartOutcome};
use crate::schedule::{Kind, StorageFault};

fn exited(output: &str) -> StartOutcome {
    StartOutcome::Exited(output.to_owned())
}

#[test]
fn an_exit_must_name_the_corrupted_file_and_not_be_a_crash() {
    let flip = |outcome| {
        Guarantees::Quorate.check_reaction(StorageFault::Flip(0, 0), &outcome, Some("wal/0.log"))
    };
    assert_eq!(flip(StartOutcome::Serving), Ok(()));
    assert_eq!(flip(exited("started\nerror: /d/member/wal/0.log is damaged\n")), Ok(()));
    let error = flip(exited("started\nerror: something is damaged\n")).unwrap_err();
    assert!(error.contains("does not name wal/0.log"), "{error}");
    let error = flip(exited("wal/0.log\nthread 'main' panicked at src/wal.rs:1:1:\n")).unwrap_err();
    assert!(error.contains("panicked at src/wal.rs"), "{error}");
    assert_eq!(flip(exited("\n")).unwrap_err(), "it exited without an error message");
}

#[test]
fn a_member_that_lost_persisted_state_must_not_rejoin() {
    for guarantees in [Guarantees::Etcd, Guarantees::Quorate] {
        for fault in [StorageFault::Wipe(0, None), StorageFault::Old(0)] {
            assert!(guarantees.check_reaction(fault, &StartOutcome::Serving, None).is_err());
            assert_eq!(guarantees.check_reaction(fault, &exited("bring it back"), None), Ok(()));
        }
    }
}

#[test]
fn a_full_disk_must_be_reported() {
    let disk = |guarantees: Guarantees, output| {
        guarantees.check_reaction(StorageFault::Disk(0), &exited(output), None)
    };
    assert_eq!(disk(Guarantees::Quorate, "the log: No space left on device (os error 28)"), Ok(()));
    assert!(disk(Guarantees::Quorate, "the log is damaged").is_err());
    assert_eq!(disk(Guarantees::Etcd, "panic: write /d/wal: no space left on device"), Ok(()));
}

#[test]
fn default_faults_exclude_etcds_known_weaknesses() {
    let faults = Guarantees::Etcd.faults();
    assert!(faults.contains(&Kind::Wipe) && !faults.contains(&Kind::Flip));
    assert!(Guarantees::Quorate.faults().contains(&Kind::Old));
}
