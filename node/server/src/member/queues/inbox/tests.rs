//! Tests wakeups and inline execution, and that neither loses an item.

use std::sync::Arc;
use std::time::Duration;

use super::*;

const LONG: Duration = Duration::from_secs(20);
const PRESSING: WakeOn = WakeOn { batched: false, deferred: false };

fn soon(time: Duration) -> Option<Instant> {
    Some(Instant::now() + time)
}

fn push_deferred(inbox: &Inbox<u8>, item: u8) {
    inbox.push_awake([(item, Urgency::Deferred)]).into_iter().for_each(Sleeper::wake);
}

#[test]
fn offers_are_bounded_and_answers_are_not() {
    let inbox = Inbox::new(2);
    assert_eq!(inbox.offer(1, Urgency::Batched), Ok(()));
    assert_eq!(inbox.offer(2, Urgency::Immediate), Ok(()));
    assert_eq!(inbox.offer(5, Urgency::Immediate), Err(Refused));
    inbox.push(6);
    let mut taken = Vec::new();
    assert_eq!(inbox.take(&mut taken, None, WakeOn::ANY), InboxState::Open);
    assert_eq!(taken, [2, 6, 1]);
}

#[test]
fn only_offers_that_still_wait_count() {
    let inbox = Inbox::new(2);
    inbox.push_all(vec![1, 2, 3]);
    assert_eq!(inbox.offer(4, Urgency::Batched), Ok(()));
    for (takes_batched, room) in [(false, 1), (true, 1), (false, 2)] {
        assert_eq!(
            (0..9).take_while(|n| inbox.offer(*n, Urgency::Immediate).is_ok()).count(),
            room
        );
        inbox.take_present(&mut Vec::new(), takes_batched);
    }
}

#[test]
fn what_waits_is_taken_before_the_end() {
    let inbox = Inbox::new(9);
    inbox.push(1);
    inbox.close();
    inbox.push(2);
    let mut taken = Vec::new();
    assert_eq!(inbox.take(&mut taken, None, PRESSING), InboxState::Open);
    assert_eq!(std::mem::take(&mut taken), [1]);
    assert_eq!(inbox.take(&mut taken, None, PRESSING), InboxState::Closed);
}

#[test]
fn patient_items_wait_for_a_receiver_that_gathers() {
    let inbox = Arc::new(Inbox::new(9));
    assert_eq!(inbox.offer(1, Urgency::Batched), Ok(()));
    let mut taken = Vec::new();
    let short = Duration::from_millis(30);
    let begin = Instant::now();
    inbox.take(&mut taken, soon(short), PRESSING);
    assert!(begin.elapsed() >= short, "a batched item woke it");
    assert_eq!(std::mem::take(&mut taken), [1], "time is up for batched items too");
    assert_eq!(inbox.offer(2, Urgency::Batched), Ok(()));

    let sender = Arc::clone(&inbox);
    let thread = std::thread::spawn(move || {
        std::thread::sleep(short);
        sender.push(3);
    });
    inbox.take(&mut taken, soon(LONG), PRESSING);
    thread.join().unwrap();
    assert_eq!(std::mem::take(&mut taken), [3], "the batched one still waits");
    inbox.take(&mut taken, soon(LONG), WakeOn::ANY);
    assert_eq!(taken, [2]);
}

#[test]
fn quiet_items_wake_only_who_waits_for_them_and_keep_their_order() {
    let inbox = Arc::new(Inbox::new(9));
    let but_quiet = WakeOn { deferred: false, ..WakeOn::ANY };
    push_deferred(&inbox, 1);
    let mut taken = Vec::new();
    let short = Duration::from_millis(30);
    let begin = Instant::now();
    inbox.take(&mut taken, soon(short), but_quiet);
    assert!(begin.elapsed() >= short, "a deferred item woke it");
    assert_eq!(std::mem::take(&mut taken), [1], "time is up for deferred items too");

    push_deferred(&inbox, 2);
    inbox.push(3);
    push_deferred(&inbox, 4);
    inbox.take(&mut taken, soon(LONG), but_quiet);
    assert_eq!(std::mem::take(&mut taken), [2, 3, 4], "they came in this order");

    let sender = Arc::clone(&inbox);
    let thread = std::thread::spawn(move || {
        std::thread::sleep(short);
        push_deferred(&sender, 5);
    });
    inbox.take(&mut taken, soon(LONG), WakeOn { batched: false, deferred: true });
    thread.join().unwrap();
    assert_eq!(taken, [5]);
}

#[test]
fn a_sender_stands_in_for_who_sleeps() {
    let inbox = Arc::new(Inbox::new(9));
    let receiver = Arc::clone(&inbox);
    let thread = std::thread::spawn(move || {
        let (mut taken, begin) = (Vec::new(), Instant::now());
        receiver.take(&mut taken, soon(LONG), PRESSING);
        (taken, begin.elapsed())
    });
    while inbox.lock().receiver == Receiver::Awake {
        std::thread::yield_now();
    }
    let mut taken = Vec::new();
    let sleeper = inbox.push_awake([(1, Urgency::Immediate)]).unwrap();
    let second = inbox.push_awake([(2, Urgency::Immediate)]);
    assert!(second.is_none(), "the work is already claimed");
    assert!(!sleeper.leave(Instant::now() + 2 * LONG, PRESSING), "there is more to do");
    inbox.take_present(&mut taken, true);
    assert_eq!(taken, [1, 2]);
    assert!(sleeper.leave(Instant::now() + 2 * LONG, WakeOn::ANY));
    assert!(!thread.is_finished(), "it sleeps on");
    // The wake condition is the one that the last sender set.
    let sleeper = inbox.push_awake([(3, Urgency::Deferred)]).unwrap();
    assert!(!sleeper.leave(Instant::now(), WakeOn::ANY));
    sleeper.wake();
    let (taken, slept) = thread.join().unwrap();
    assert_eq!(taken, [3]);
    assert!(slept < LONG);
}

#[test]
fn a_quiet_offer_keeps_nobody_else_from_standing_in() {
    let inbox = Inbox::new(9);
    assert_eq!(inbox.offer_quietly(1, Urgency::Immediate), Ok(false), "it is awake");
    inbox.take_present(&mut Vec::new(), true);
    inbox.lock().receiver = Receiver::Asleep(PRESSING, soon(LONG));
    assert_eq!(inbox.offer_quietly(2, Urgency::Batched), Ok(false));
    assert!(inbox.overdue().is_none());
    assert_eq!(inbox.offer_quietly(3, Urgency::Immediate), Ok(true));
    let other = inbox.push_awake([(4, Urgency::Immediate)]).unwrap();
    assert!(inbox.overdue().is_none(), "the other one does it");
    inbox.take_present(&mut Vec::new(), false);
    assert!(other.leave(Instant::now() + LONG, PRESSING));
    assert!(inbox.overdue().is_none(), "it is done");
    assert_eq!(inbox.offer_quietly(5, Urgency::Immediate), Ok(true));
    inbox.overdue().unwrap().wake();
    assert_eq!(inbox.lock().receiver, Receiver::Awake);
}

#[test]
fn who_is_left_asleep_wakes_earlier_if_it_is_to() {
    let inbox = Arc::new(Inbox::new(9));
    let receiver = Arc::clone(&inbox);
    let thread = std::thread::spawn(move || receiver.wait(Some(Instant::now() + LONG), PRESSING));
    let begin = Instant::now();
    while !thread.is_finished() {
        let sleeper = inbox.push_awake([(1, Urgency::Immediate)]);
        inbox.take_present(&mut Vec::new(), true);
        assert!(sleeper.is_none_or(|sleeper| sleeper.leave(Instant::now(), PRESSING)));
        assert!(begin.elapsed() < LONG);
    }
}

#[test]
fn nothing_is_left_lying_between_those_who_stand_in() {
    let inbox = Arc::new(Inbox::new(usize::MAX));
    let done = Arc::new(Mutex::new(Vec::new()));
    let work = |inbox: &Inbox<u32>, done: &mut Vec<u32>| {
        let mut taken = Vec::new();
        inbox.take_present(&mut taken, true);
        done.append(&mut taken);
    };
    let senders = [0, 1, 2].map(|_| {
        let (inbox, done) = (Arc::clone(&inbox), Arc::clone(&done));
        std::thread::spawn(move || {
            for n in 0..20_000 {
                let Some(sleeper) = inbox.push_awake([(n, Urgency::Immediate)]) else {
                    continue;
                };
                let Ok(mut done) = done.try_lock() else {
                    sleeper.wake();
                    continue;
                };
                work(&inbox, &mut done);
                while !sleeper.leave(Instant::now() + LONG, WakeOn::ANY) {
                    work(&inbox, &mut done);
                }
            }
        })
    });
    let begin = Instant::now();
    // A sender may process the last items, in which case nothing wakes this thread.
    while done.lock().unwrap().len() < 60_000 {
        inbox.wait(Some(Instant::now() + Duration::from_millis(100)), WakeOn::ANY);
        work(&inbox, &mut done.lock().unwrap());
        assert!(begin.elapsed() < LONG, "some items were forgotten");
    }
    senders.into_iter().for_each(|sender| sender.join().unwrap());
}

#[test]
fn no_wake_is_lost() {
    let inbox = Arc::new(Inbox::new(usize::MAX));
    let senders = [Urgency::Immediate, Urgency::Batched].map(|urgency| {
        let inbox = Arc::clone(&inbox);
        std::thread::spawn(move || {
            for n in 0..20_000 {
                assert_eq!(inbox.offer(n, urgency), Ok(()));
            }
        })
    });
    let (mut taken, mut count) = (Vec::new(), 0);
    let begin = Instant::now();
    while count < 40_000 {
        // If the receiver waits for immediate items alone, the other sender does not wake it.
        let wake_on = if count % 2 == 0 && count < 20_000 { PRESSING } else { WakeOn::ANY };
        let until = if wake_on == PRESSING { Duration::from_millis(5) } else { LONG };
        inbox.take(&mut taken, soon(until), wake_on);
        count += taken.len();
        taken.clear();
        assert!(begin.elapsed() < LONG, "it slept through {} items", 40_000 - count);
    }
    for sender in senders {
        sender.join().unwrap();
    }
}
