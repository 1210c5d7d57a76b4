//! Executor tests with plain futures as connections. The tests of `net/wire.rs` use real ones.

use std::future::{pending, poll_fn};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tokio::task::{Id, id};

use super::{
    POLLS_AWAY, TURN_ENDS, after_other_requests, defer_write, leave_connection, run_in_slices,
    spawn,
};

/// Runs a connection whose turns never time out, however busy the machine is.
fn run<T>(connection: impl Future<Output = T>) -> impl Future<Output = T> {
    run_in_slices(connection, Duration::from_hours(1))
}

/// Returns the task IDs of a connection and of its request, after the request has awaited `first`.
async fn tasks(first: impl Future<Output = ()> + Send + 'static) -> (Id, Id) {
    let connection = async {
        let (tell, told) = oneshot::channel();
        spawn(async {
            first.await;
            tell.send(id()).unwrap();
        });
        (id(), told.await.unwrap())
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
    let (tell, told) = oneshot::channel();
    spawn(async {
        after_other_requests().await;
        leave_connection().await;
        tell.send(()).unwrap();
    });
    told.await.unwrap();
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
async fn a_request_that_always_wakes_itself_keeps_neither_its_connection_nor_other_tasks_waiting() {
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
    let note = |what: &'static str| {
        let order = Arc::clone(&order);
        move || order.lock().unwrap().push((what, id()))
    };
    let (new, old, connection) = (note("new"), note("old"), note("connection"));
    let task = tokio::spawn(run(async move {
        let ((begin, begun), (wake, woken)) = (oneshot::channel(), oneshot::channel());
        let (tell, told) = oneshot::channel();
        spawn(async move {
            begin.send(()).unwrap();
            woken.await.unwrap();
            old();
        });
        begun.await.unwrap();
        spawn(async move {
            wake.send(()).unwrap();
            TURN_ENDS.set(Some(Instant::now()));
            tell.send(()).unwrap();
        });
        spawn(async move { new() });
        told.await.unwrap();
        connection();
        for _ in 0..3 {
            tokio::task::yield_now().await;
        }
    }));
    let own = task.id();
    task.await.unwrap();
    let order = order.lock().unwrap();
    let place = |what| order.iter().position(|(it, _)| *it == what).unwrap();
    assert_ne!(order[place("new")].1, own);
    assert!(place("connection") < place("old"), "{order:?}");
}

/// Spawns a request in an expired turn. Returns the connection's task ID and the ID that the
/// request sends.
async fn after_a_long_turn<F: Future<Output = ()> + Send + 'static>(
    request: impl FnOnce(oneshot::Sender<Id>) -> F + Send + 'static,
) -> (Id, Id) {
    let connection = async {
        let (tell, told) = oneshot::channel();
        spawn(request(tell));
        TURN_ENDS.set(Some(Instant::now()));
        (id(), told.await.unwrap())
    };
    tokio::spawn(run(connection)).await.unwrap()
}

#[tokio::test]
async fn a_call_that_a_long_turn_has_sent_away_ends_there_and_a_stream_returns() {
    for (waits, returns) in [(0, false), (POLLS_AWAY - 1, false), (POLLS_AWAY, true)] {
        let (connection, request) = after_a_long_turn(async move |tell| {
            for _ in 0..waits {
                tokio::task::yield_now().await;
            }
            tell.send(id()).unwrap();
        })
        .await;
        assert_eq!(connection == request, returns, "after {waits} waits");
    }
}

#[tokio::test]
async fn a_request_that_leaves_while_it_is_away_does_not_return() {
    let (connection, request) = after_a_long_turn(async |tell| {
        leave_connection().await;
        for _ in 0..POLLS_AWAY {
            tokio::task::yield_now().await;
        }
        tell.send(id()).unwrap();
    })
    .await;
    assert_ne!(connection, request);
}

#[tokio::test]
async fn what_a_request_spawns_while_it_is_away_runs_in_the_task_of_its_connection() {
    for goes_on in [false, true] {
        let (connection, spawned) = after_a_long_turn(async move |tell| {
            spawn(async { tell.send(id()).unwrap() });
            if goes_on {
                pending::<()>().await;
            }
        })
        .await;
        assert_eq!(connection, spawned);
    }
}

#[tokio::test]
async fn a_request_that_comes_with_the_end_of_its_connection_is_begun() {
    let (tell, told) = oneshot::channel();
    run(async { spawn(async { tell.send(()).unwrap() }) }).await;
    told.await.unwrap();
}

#[tokio::test]
async fn a_connection_that_is_always_woken_comes_to_write() {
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
    let (ask, asked) = std::sync::mpsc::channel::<oneshot::Sender<()>>();
    let thread = std::thread::spawn(|| asked.into_iter().for_each(|to| to.send(()).unwrap()));
    run(async move {
        for _ in 0..5000 {
            let ((question, answer), (tell, told)) = (oneshot::channel(), oneshot::channel());
            let ask = ask.clone();
            spawn(async move {
                ask.send(question).unwrap();
                answer.await.unwrap();
                ask.send(tell).unwrap();
            });
            told.await.unwrap();
        }
    })
    .await;
    thread.join().unwrap();
}
