//! Processes items in parallel, and delivers the results in order.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;

/// Runs `work` on all items with `threads` threads. `each` receives the results in item order, as
/// soon as all earlier ones are available.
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
                    // Sending fails only if `each` has panicked, and that panic propagates.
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
    fn results_arrive_in_item_order() {
        // Items 0 and 1 wait for each other, so they must run concurrently.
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
