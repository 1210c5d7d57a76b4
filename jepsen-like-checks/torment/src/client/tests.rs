//! Tests which errors guarantee that a request had no effect.

use tonic::Status;

use super::is_rejection;

#[test]
fn only_definite_server_errors_are_rejections() {
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    assert!(is_rejection(&Status::out_of_range(compacted)));
    assert!(is_rejection(&Status::not_found("etcdserver: requested lease not found")));
    // The request may already have been proposed.
    assert!(!is_rejection(&Status::unavailable("etcdserver: leader changed")));
    assert!(!is_rejection(&Status::unavailable("etcdserver: request timed out")));
    assert!(!is_rejection(&Status::resource_exhausted("etcdserver: too many requests")));
    // An error from the gRPC library, after the server has executed the request.
    assert!(!is_rejection(&Status::out_of_range("Error, decoded message length too large")));
}
