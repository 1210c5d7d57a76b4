//! Tests which reactions to storage faults are acceptable.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use super::{Promises, Return};
use crate::schedule::{Harm, Kind};

fn refused(said: &str) -> Return {
    Return::Refused(said.to_owned())
}

#[test]
fn a_refusal_names_the_damaged_file_and_is_no_crash() {
    let flip = |returned| Promises::Quorate.allow(Harm::Flip(0, 0), &returned, Some("wal/0.log"));
    assert_eq!(flip(Return::Whole), Ok(()));
    assert_eq!(flip(refused("started\nerror: /d/member/wal/0.log is damaged\n")), Ok(()));
    let why = flip(refused("started\nerror: something is damaged\n")).unwrap_err();
    assert!(why.contains("does not name wal/0.log"), "{why}");
    let why = flip(refused("wal/0.log\nthread 'main' panicked at src/wal.rs:1:1:\n")).unwrap_err();
    assert!(why.contains("panicked at src/wal.rs"), "{why}");
    assert_eq!(flip(refused("\n")).unwrap_err(), "it exited without an error message");
}

#[test]
fn whoever_forgot_its_promises_is_not_taken_back() {
    for promises in [Promises::Etcd, Promises::Quorate] {
        for harm in [Harm::Wipe(0, None), Harm::Old(0)] {
            assert!(promises.allow(harm, &Return::Whole, None).is_err());
            assert_eq!(promises.allow(harm, &refused("bring it back"), None), Ok(()));
        }
    }
}

#[test]
fn a_full_disk_is_named_as_what_it_is() {
    let disk = |promises: Promises, said| promises.allow(Harm::Disk(0), &refused(said), None);
    assert_eq!(disk(Promises::Quorate, "the log: No space left on device (os error 28)"), Ok(()));
    assert!(disk(Promises::Quorate, "the log is damaged").is_err());
    assert_eq!(disk(Promises::Etcd, "panic: write /d/wal: no space left on device"), Ok(()));
}

#[test]
fn etcd_is_not_blamed_by_default_for_what_it_never_promised() {
    let faults = Promises::Etcd.faults();
    assert!(faults.contains(&Kind::Wipe) && !faults.contains(&Kind::Flip));
    assert!(Promises::Quorate.faults().contains(&Kind::Old));
}
