//! Tests which errors guarantee that a request had no effect.

use tonic::Status;

use super::is_refusal;

#[test]
fn only_the_store_itself_can_promise_that_nothing_happened() {
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    assert!(is_refusal(&Status::out_of_range(compacted)));
    assert!(is_refusal(&Status::not_found("etcdserver: requested lease not found")));
    // The request may already have been proposed.
    assert!(!is_refusal(&Status::unavailable("etcdserver: leader changed")));
    assert!(!is_refusal(&Status::unavailable("etcdserver: request timed out")));
    assert!(!is_refusal(&Status::resource_exhausted("etcdserver: too many requests")));
    // An error from the gRPC library, after the server has executed the request.
    assert!(!is_refusal(&Status::out_of_range("Error, decoded message length too large")));
}
