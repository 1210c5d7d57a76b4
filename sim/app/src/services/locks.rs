//! Drives the core's state machine for a Lock or Election call. It continues after the client has
//! left, until it has cleaned up.

use quorate_core::api::Failure;
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use quorate_core::lock::{LockTask, Next, Request, Response};
use quorate_core::router::Request as RouterRequest;
use quorate_core::types::LeaseId;
use quorate_core::watch::{CloseReason, WatchInput};

use super::{Handler, status};
use crate::aimed::leases;
use crate::cluster::HubStream;
use crate::network::Responder;

pub(super) async fn serve(handler: Handler<'_>, request: Request) {
    let Handler { server, call, needs_leader, client } = handler;
    let lease = match &request {
        Request::Lock(it) => Some(LeaseId(it.lease)),
        Request::Campaign(it) => Some(LeaseId(it.lease)),
        Request::Unlock(_)
        | Request::Proclaim(_)
        | Request::Leader(_)
        | Request::Observe(_)
        | Request::Resign(_) => None,
    };
    if matches!(request, Request::Observe(_)) {
        client.begin();
    }
    let (mut work, mut watches) = (LockTask::new(request), None);
    loop {
        match work.next() {
            // Opening a stream waits for admission, and does nothing else.
            Next::Admit(_) => tokio::select! {
                biased;
                result = server.call(RouterRequest::Stream, needs_leader) => match result {
                    Err(Failure::Unavailable(reason)) => work.admitted(Err(reason)),
                    Ok(_) | Err(Failure::Refused(_)) => work.admitted(Ok(())),
                },
                () = client.closed() => work.give_up(),
            },
            Next::Call(request) => {
                let result = server.call(request, needs_leader && !work.is_leaving()).await;
                if client.is_closed() {
                    work.give_up();
                }
                work.on_response(result);
            }
            Next::Watch(requests) => tokio::select! {
                biased;
                () = client.closed() => work.give_up(),
                result = watch(handler, &mut watches, requests) => match result {
                    Ok(response) => work.on_watch_response(&response),
                    Err(error) => work.on_watch_error(error),
                },
            },
            Next::Tell(Ok(response)) => {
                lease.inspect(|lease| leases::on_acquired(call, *lease));
                let is_sent = send(client, response).await;
                if let (Some(connection), Some(_), true) = (&call.connection, lease, is_sent) {
                    connection
                        .observe(|it| it.on_acquired(call.number, call.sim.0.cluster.elapsed()));
                }
                work.on_sent(is_sent);
            }
            Next::Tell(Err(error)) => {
                client.end(Err(status(error.status())));
                work.on_sent(!client.is_closed());
            }
            Next::Done => return client.end(Ok(())),
        }
    }
}

async fn send(client: &Responder, response: Response) -> bool {
    match response {
        Response::Lock(it) => client.send(it).await,
        Response::Unlock(it) => client.send(it).await,
        Response::Campaign(it) => client.send(it).await,
        Response::Proclaim(it) => client.send(it).await,
        Response::Leader(it) => client.send(it).await,
        Response::Resign(it) => client.send(it).await,
    }
}

/// Returns the next watch response, opening a stream for `requests` if necessary.
async fn watch<'a>(
    handler: Handler<'a>,
    open: &mut Option<(Vec<WatchCreateRequest>, HubStream<'a>)>,
    requests: Vec<WatchCreateRequest>,
) -> Result<WatchResponse, Failure> {
    let mut stream = match open.take().filter(|(watched, _)| *watched == requests) {
        Some((_, stream)) => stream,
        None => {
            let stream = handler.server.open_watches(handler.needs_leader).await?;
            for request in &requests {
                handler.server.send_to_hub(WatchInput::Create(stream.id, request.clone()));
            }
            stream
        }
    };
    let response = stream.next().await.map_err(CloseReason::unavailable)?;
    *open = (!response.canceled).then_some((requests, stream));
    Ok(response)
}
