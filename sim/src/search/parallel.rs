//! Works on several things at once, and hands the results out as if it had been one after the other.
//!
//! Not here: many seeds, whose results are added up in any order (`search/sweep.rs`).

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;

/// Works on all items, on so many threads. `each` gets the results in the order of the items, every one as
/// soon as those before it are there.
pub fn in_order<Item: Sync, Done: Send>(
    items: &[Item],
    threads: usize,
    work: impl Fn(&Item) -> Done + Sync,
    mut each: impl FnMut(Done),
) {
    let queue = Mutex::new(items.iter().enumerate());
    let (sender, receiver) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            let (sender, queue, work) = (sender.clone(), &queue, &work);
            scope.spawn(move || {
                let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
                while let Some((at, item)) = next() {
                    // Nobody receives it if `each` has panicked, and then the panic goes on.
                    let _ = sender.send((at, work(item)));
                }
            });
        }
        drop(sender);
        let (mut early, mut due) = (BTreeMap::new(), 0);
        for (at, done) in receiver {
            early.insert(at, done);
            while let Some(done) = early.remove(&due) {
                each(done);
                due += 1;
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::in_order;

    #[test]
    fn whoever_is_early_waits_for_those_before_it() {
        // 0 ends only after 1 has begun, so they are worked on at once.
        let both = Barrier::new(2);
        let work = |item: &usize| {
            if *item < 2 {
                both.wait();
            }
            *item
        };
        let mut all = Vec::new();
        in_order(&(0..100).collect::<Vec<usize>>(), 2, work, |item| all.push(item));
        assert!(all.iter().copied().eq(0..100), "{all:?}");
    }
}
