//! Executor tests with plain futures as connections. The tests of `net/wire.rs` use real ones.

use std::future::{pending, poll_fn};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tokio::task::{Id, id};

use super::{
    MAX_OFFLOADED_POLLS, TURN_ENDS, after_other_requests, defer_write, leave_connection,
    run_in_slices, spawn,
};

/// Runs a connection whose turns never time out, however busy the machine is.
fn run<T>(connection: impl Future<Output = T>) -> impl Future<Output = T> {
    run_in_slices(connection, Duration::from_hours(1))
}

/// Returns the task IDs of a connection and of its request, after the request has awaited `first`.
async fn tasks(first: impl Future<Output = ()> + Send + 'static) -> (Id, Id) {
    let connection = async {
        let (sender, receiver) = oneshot::channel();
        spawn(async {
            first.await;
            sender.send(id()).unwrap();
        });
        (id(), receiver.await.unwrap())
    };
    tokio::spawn(run(connection)).await.unwrap()
}

#[tokio::test]
async fn a_request_runs_in_the_task_of_its_connection_until_it_leaves() {
    let (connection, request) = tasks(tokio::task::yield_now()).await;
    assert_eq!(connection, request);
    let (connection, request) = tasks(leave_connection()).await;
    assert_ne!(connection, request);
}

#[tokio::test]
async fn without_a_connection_a_future_gets_a_task() {
    let (sender, receiver) = oneshot::channel();
    spawn(async {
        after_other_requests().await;
        leave_connection().await;
        sender.send(()).unwrap();
    });
    receiver.await.unwrap();
}

#[tokio::test]
async fn requests_are_dropped_with_their_connection() {
    let (held, dropped) = oneshot::channel::<()>();
    run(async {
        spawn(async {
            pending::<()>().await;
            drop(held);
        });
        tokio::task::yield_now().await;
    })
    .await;
    assert!(dropped.await.is_err());
}

#[tokio::test]
async fn a_request_can_let_the_others_run_first() {
    let order = Arc::new(Mutex::new(Vec::new()));
    run(async {
        for number in 0..3 {
            let order = Arc::clone(&order);
            spawn(async move {
                if number == 0 {
                    after_other_requests().await;
                }
                order.lock().unwrap().push(number);
            });
        }
        tokio::task::yield_now().await;
    })
    .await;
    assert_eq!(*order.lock().unwrap(), [1, 2, 0]);
}

#[tokio::test]
async fn self_waking_request_does_not_starve_connection_or_other_tasks() {
    let other = tokio::spawn(async {});
    run(async {
        spawn(async {
            loop {
                after_other_requests().await;
            }
        });
        other.await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn when_the_time_is_up_new_requests_leave_and_the_others_wait_for_the_connection() {
    let order = Arc::new(Mutex::new(Vec::new()));
    let record = |what: &'static str| {
        let order = Arc::clone(&order);
        move || order.lock().unwrap().push((what, id()))
    };
    let (new, old, connection) = (record("new"), record("old"), record("connection"));
    let task = tokio::spawn(run(async move {
        let ((begin, begun), (wake, woken)) = (oneshot::channel(), oneshot::channel());
        let (sender, receiver) = oneshot::channel();
        spawn(async move {
            begin.send(()).unwrap();
            woken.await.unwrap();
            old();
        });
        begun.await.unwrap();
        spawn(async move {
            wake.send(()).unwrap();
            TURN_ENDS.set(Some(Instant::now()));
            sender.send(()).unwrap();
        });
        spawn(async move { new() });
        receiver.await.unwrap();
        connection();
        for _ in 0..3 {
            tokio::task::yield_now().await;
        }
    }));
    let own = task.id();
    task.await.unwrap();
    let order = order.lock().unwrap();
    let position = |what| order.iter().position(|(it, _)| *it == what).unwrap();
    assert_ne!(order[position("new")].1, own);
    assert!(position("connection") < position("old"), "{order:?}");
}

/// Spawns a request in an expired turn. Returns the connection's task ID and the ID that the
/// request sends.
async fn after_a_long_turn<F: Future<Output = ()> + Send + 'static>(
    request: impl FnOnce(oneshot::Sender<Id>) -> F + Send + 'static,
) -> (Id, Id) {
    let connection = async {
        let (sender, receiver) = oneshot::channel();
        spawn(request(sender));
        TURN_ENDS.set(Some(Instant::now()));
        (id(), receiver.await.unwrap())
    };
    tokio::spawn(run(connection)).await.unwrap()
}

#[tokio::test]
async fn offloaded_request_moves_back_only_if_long_lived() {
    for (waits, returns) in
        [(0, false), (MAX_OFFLOADED_POLLS - 1, false), (MAX_OFFLOADED_POLLS, true)]
    {
        let (connection, request) = after_a_long_turn(async move |sender| {
            for _ in 0..waits {
                tokio::task::yield_now().await;
            }
            sender.send(id()).unwrap();
        })
        .await;
        assert_eq!(connection == request, returns, "after {waits} waits");
    }
}

#[tokio::test]
async fn offloaded_request_that_leaves_does_not_move_back() {
    let (connection, request) = after_a_long_turn(async |sender| {
        leave_connection().await;
        for _ in 0..MAX_OFFLOADED_POLLS {
            tokio::task::yield_now().await;
        }
        sender.send(id()).unwrap();
    })
    .await;
    assert_ne!(connection, request);
}

#[tokio::test]
async fn offloaded_request_spawns_into_the_connection_task() {
    for keeps_running in [false, true] {
        let (connection, spawned) = after_a_long_turn(async move |sender| {
            spawn(async { sender.send(id()).unwrap() });
            if keeps_running {
                pending::<()>().await;
            }
        })
        .await;
        assert_eq!(connection, spawned);
    }
}

#[tokio::test]
async fn request_starts_even_if_its_connection_closes_immediately() {
    let (sender, receiver) = oneshot::channel();
    run(async { spawn(async { sender.send(()).unwrap() }) }).await;
    receiver.await.unwrap();
}

#[tokio::test]
async fn constantly_woken_connection_still_flushes() {
    let mut polls = 0;
    let connection = poll_fn(|context| {
        polls += 1;
        context.waker().wake_by_ref();
        if defer_write() && polls < 9 { Poll::Pending } else { Poll::Ready(()) }
    });
    run(connection).await;
    assert_eq!(polls, 3);
    assert!(!defer_write(), "deferred a write outside a connection");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_wakeup_by_another_thread_is_lost() {
    let (to_thread, wakeups) = std::sync::mpsc::channel::<oneshot::Sender<()>>();
    let thread = std::thread::spawn(|| wakeups.into_iter().for_each(|to| to.send(()).unwrap()));
    run(async move {
        for _ in 0..5000 {
            let ((wake_request, request_woken), (sender, receiver)) =
                (oneshot::channel(), oneshot::channel());
            let to_thread = to_thread.clone();
            spawn(async move {
                to_thread.send(wake_request).unwrap();
                request_woken.await.unwrap();
                to_thread.send(sender).unwrap();
            });
            receiver.await.unwrap();
        }
    })
    .await;
    thread.join().unwrap();
}
