//! Each corruption has the intended effect, and can be undone exactly.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::fs;

use super::{Damage, copy};

#[test]
fn a_flipped_bit_lies_in_the_written_part_of_some_file_and_is_put_right() {
    let directory = tempfile::tempdir().unwrap();
    let (data, deep) = (directory.path().join("data"), directory.path().join("data/deep"));
    fs::create_dir_all(&deep).unwrap();
    let mut ahead = vec![7; 40];
    ahead.resize(4096, 0);
    let files = [
        (data.join("log"), ahead),
        (deep.join("table"), vec![1, 0, 2]),
        (data.join("empty"), vec![0; 64]),
    ];
    files.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    let mut hit = [0; 3];
    for draw in 0..200_u64 {
        let damage = Damage::flip(&data, draw.wrapping_mul(0x9e37_79b9_7f4a_7c15)).unwrap();
        let mut changed = 0;
        for ((path, before), hit) in files.iter().zip(&mut hit) {
            let after = fs::read(path).unwrap();
            let bits = before.iter().zip(&after).map(|(one, other)| (one ^ other).count_ones());
            *hit += usize::from(after != *before);
            changed += bits.sum::<u32>();
            assert!(after[before.len().min(40)..].iter().all(|byte| *byte == 0));
        }
        assert_eq!(changed, 1);
        damage.undo().unwrap();
        assert!(files.iter().all(|(path, before)| fs::read(path).unwrap() == *before));
    }
    assert!(hit[0] > 0 && hit[1] > 0 && hit[2] == 0, "{hit:?}");
}

#[test]
fn a_replaced_directory_comes_back_whatever_was_made_in_its_place() {
    let directory = tempfile::tempdir().unwrap();
    let (data, old) = (directory.path().join("data"), directory.path().join("old"));
    fs::create_dir_all(data.join("deep")).unwrap();
    fs::write(data.join("deep/file"), "then").unwrap();
    copy(&data, &old).unwrap();
    fs::write(data.join("deep/file"), "now").unwrap();
    let damage = Damage::replace(&data, Some(&old)).unwrap();
    assert_eq!(fs::read_to_string(data.join("deep/file")).unwrap(), "then");
    fs::write(data.join("new"), "more").unwrap();
    damage.undo().unwrap();
    assert_eq!(fs::read_to_string(data.join("deep/file")).unwrap(), "now");
    assert!(!data.join("new").exists());
    let wiped = Damage::replace(&data, None).unwrap();
    assert!(!data.exists());
    wiped.undo().unwrap();
    assert_eq!(fs::read_to_string(data.join("deep/file")).unwrap(), "now");
}
