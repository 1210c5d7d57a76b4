//! Concurrent clients record a well-formed history.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::sync::Arc;
use std::thread;

use quorate_checks::history::{
    ClientId, History, Operation, Outcome, PutRequest, PutResponse, Record, Request, Response,
    Revision,
};

use super::{Recorder, Tally};

fn put(recorder: &Recorder, client: ClientId, has_response: bool) {
    let (number, invoked) = (recorder.next_operation(), recorder.now());
    let request = Request::Put(PutRequest::default());
    let response = Response::Put(PutResponse { revision: Revision(2), prev_kv: None });
    let outcome = match has_response {
        true => Outcome::Ok { returned: recorder.now(), response },
        false => Outcome::Unknown { why: "no answer in time".to_owned() },
    };
    let operation = Operation { number, client, endpoint: None, invoked, request, outcome };
    recorder.record(Record::Operation(operation));
}

#[test]
fn clients_that_record_at_the_same_time_make_one_history() {
    let recorder = Arc::new(Recorder::new());
    let clients = (0..4).map(|_| {
        let recorder = Arc::clone(&recorder);
        thread::spawn(move || {
            let client = recorder.next_client();
            (0..500).for_each(|n| put(&recorder, client, n % 5 != 0));
            client
        })
    });
    let clients: Vec<ClientId> =
        clients.collect::<Vec<_>>().into_iter().map(|client| client.join().unwrap()).collect();
    assert_eq!(recorder.tally(), Tally { completed: 1600, unknown: 400, events: 0, locks: 0 });
    // This rejects duplicate numbers, and responses that precede their requests.
    let history = History::of(recorder.take()).unwrap();
    for client in clients {
        let operations = history.operations().iter().filter(|operation| operation.client == client);
        assert_eq!(operations.count(), 500);
    }
    assert!(recorder.take().is_empty());
}
