//! Admission of large requests.

use quorate_core::limits::LargeRequestAdmission::{Enter, Refuse, Wait};
use quorate_core::limits::{LargeRequests, UploadTimer};
use quorate_testkit::large_requests::world;
use quorate_testkit::slow_uploads::{self, MB, POLLS_PER_SECOND, from};

#[test]
fn large_requests_are_admitted_in_order_as_soon_as_they_fit() {
    (0..200).for_each(world);
}

#[test]
fn slow_uploads_complete_within_the_memory_limit_and_delay_no_other_client() {
    (0..24).for_each(slow_uploads::world);
}

#[test]
fn keep_alives_extend_neither_an_upload_nor_the_wait_for_its_memory() {
    let (mut budget, mut timer) = (LargeRequests::new(MB), UploadTimer::new(0));
    let [_admitted, mut waiting] = [MB; 2].map(|size| budget.arrive(from(1, 1), size).unwrap());
    for second in 1..=30 {
        let rejections =
            (0..POLLS_PER_SECOND).filter(|_| matches!(budget.poll(&mut waiting), Refuse(_)));
        assert_eq!(rejections.count() > 0, second > 5);
        assert_eq!(budget.is_stalled(&mut timer, 100 * second), second == 30);
    }
}

#[test]
fn a_connection_that_fills_the_queue_yields_to_another() {
    let mut budget = LargeRequests::new(2 * MB);
    let mut own: Vec<_> = (0..2000).map_while(|_| budget.arrive(from(1, 1), MB).ok()).collect();
    assert_eq!(own.len(), 2 + 768);
    let mut other = budget.arrive(from(1, 2), MB).unwrap();
    assert!(matches!(budget.poll(&mut other), Wait(_)));
    budget.leave(own.remove(0));
    assert_eq!(budget.poll(&mut other), Enter);
    let more = (3..2000).map_while(|connection| budget.arrive(from(1, connection), MB).ok());
    assert_eq!(more.count(), 192);
}
