//! Each corruption has the intended effect, and can be undone exactly.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::fs;

use super::{Corruption, copy};

#[test]
fn a_bit_flip_hits_written_data_and_is_reversible() {
    let directory = tempfile::tempdir().unwrap();
    let (data, deep) = (directory.path().join("data"), directory.path().join("data/deep"));
    fs::create_dir_all(&deep).unwrap();
    let mut preallocated = vec![7; 40];
    preallocated.resize(4096, 0);
    let files = [
        (data.join("log"), preallocated),
        (deep.join("table"), vec![1, 0, 2]),
        (data.join("empty"), vec![0; 64]),
    ];
    files.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    let mut hit = [0; 3];
    for draw in 0..200_u64 {
        let corruption = Corruption::flip(&data, draw.wrapping_mul(0x9e37_79b9_7f4a_7c15)).unwrap();
        let mut changed = 0;
        for ((path, before), hit) in files.iter().zip(&mut hit) {
            let after = fs::read(path).unwrap();
            let bits = before.iter().zip(&after).map(|(one, other)| (one ^ other).count_ones());
            *hit += usize::from(after != *before);
            changed += bits.sum::<u32>();
            assert!(after[before.len().min(40)..].iter().all(|byte| *byte == 0));
        }
        assert_eq!(changed, 1);
        corruption.undo().unwrap();
        assert!(files.iter().all(|(path, before)| fs::read(path).unwrap() == *before));
    }
    assert!(hit[0] > 0 && hit[1] > 0 && hit[2] == 0, "{hit:?}");
}

#[test]
fn undo_restores_a_replaced_directory() {
    let directory = tempfile::tempdir().unwrap();
    let (data, old) = (directory.path().join("data"), directory.path().join("old"));
    fs::create_dir_all(data.join("deep")).unwrap();
    fs::write(data.join("deep/file"), "then").unwrap();
    copy(&data, &old).unwrap();
    fs::write(data.join("deep/file"), "now").unwrap();
    let corruption = Corruption::replace(&data, Some(&old)).unwrap();
    assert_eq!(fs::read_to_string(data.join("deep/file")).unwrap(), "then");
    fs::write(data.join("new"), "more").unwrap();
    corruption.undo().unwrap();
    assert_eq!(fs::read_to_string(data.join("deep/file")).unwrap(), "now");
    assert!(!data.join("new").exists());
    let wiped = Corruption::replace(&data, None).unwrap();
    assert!(!data.exists());
    wiped.undo().unwrap();
    assert_eq!(fs::read_to_string(data.join("deep/file")).unwrap(), "now");
}
