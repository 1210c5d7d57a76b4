//! The gRPC services of a simulated member. Like the server's, they only pass requests to the core,
//! which also chooses the status of each error.

mod health;
mod locks;
mod method;

use std::future::pending;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use quorate_core::api::etcdserverpb::{RangeResponse, RangeStreamResponse, StatusResponse};
use quorate_core::api::{Code, Failure, Response as Applied, Unavailable};
use quorate_core::router::{KeepAliveLimits, Request, Response};
use quorate_core::store::RecordResponse;
use quorate_core::types::LeaseId;
use quorate_core::watch::WatchInput;
use tokio::sync::mpsc;
use tonic::Status;

use crate::aimed::calls::{self, Delivery};
use crate::aimed::{leases, watches};
use crate::cluster::{ELECTION_TIMEOUT, POLL, Server};
use crate::network::{Call, Received, Responder};
use crate::runtime::sleep;

pub(crate) use self::method::{
    AUTHENTICATE, Decoded, KEEP_ALIVE, MAX_MESSAGE_BYTES, MEMBER_LIST, Method, WATCH, check_size,
};

type Requests<'a> = BoxStream<'a, Result<Decoded, Status>>;

/// A call at a member.
#[derive(Clone, Copy)]
struct Handler<'a> {
    server: &'a Server,
    call: &'a Call,
    needs_leader: bool,
    client: &'a Responder,
}

/// Serves a call.
pub(crate) async fn serve(
    server: &Server,
    call: &Call,
    mut requests: mpsc::UnboundedReceiver<Received>,
    client: &Responder,
) {
    let handler = Handler { server, call, needs_leader: call.needs_leader, client };
    let requests = stream::poll_fn(move |context| requests.poll_recv(context));
    let mut requests = requests.map(|(bytes, _share)| call.method.decode(bytes)).boxed();
    if let (Some(connection), WATCH | KEEP_ALIVE) = (&call.connection, call.method.path()) {
        connection.has_stream.store(true, Relaxed);
    }
    match call.method.path() {
        WATCH => handler.until_canceled(handler.watch(requests)).await,
        KEEP_ALIVE => handler.until_canceled(handler.keep_alive(requests)).await,
        _ => match requests.next().await {
            Some(Ok(Decoded::Router(request))) => {
                // Returning without a status breaks the connection.
                match calls::intercept(call, &request, client).await {
                    Delivery::Normal => handler.until_canceled(handler.execute(request)).await,
                    Delivery::WithoutResponse => {
                        drop(server.call(request, call.needs_leader).await);
                    }
                    Delivery::Dropped => {}
                }
            }
            Some(Ok(Decoded::Health(request))) => {
                handler.until_canceled(health::serve(handler, request)).await;
            }
            Some(Ok(Decoded::Lock(request))) => locks::serve(handler, request).await,
            Some(Ok(Decoded::Watch(_))) => unreachable!("watches are served above"),
            Some(Err(status)) => client.end(Err(status)),
            None => client.end(Err(Status::internal("Missing request message."))),
        },
    }
}

impl Handler<'_> {
    async fn until_canceled(self, work: impl Future<Output = Result<(), Status>>) {
        tokio::select! {
            // A request that arrives together with its cancellation can still take effect.
            biased;
            result = work => self.client.end(result),
            () = self.client.closed() => {}
        }
    }

    async fn execute(self, request: Request) -> Result<(), Status> {
        let is_streamed = matches!(request, Request::RangeStream(_));
        let attached = leases::attached_by(&request);
        let (pages, result) = self.server.call_paged(request, self.needs_leader).await;
        if let Some(lease) = attached {
            leases::on_acquired(self.call, lease);
        }
        let client = self.client;
        match result.map_err(failed)? {
            Response::Range(found) => {
                let header = self.server.header().map(|header| header.at(found.revision()));
                let last = RangeResponse { header, ..found.response() };
                if is_streamed {
                    for page in pages.into_iter().chain([last]) {
                        client.send(RangeStreamResponse { range_response: Some(page) }).await;
                    }
                    return Ok(());
                }
                client.send(last).await
            }
            Response::Txn(found) => client.send(found.response()).await,
            Response::Applied(Applied::Put(it)) => client.send(it).await,
            Response::Applied(Applied::DeleteRange(it)) => client.send(it).await,
            Response::Applied(Applied::Txn(it)) => client.send(it).await,
            Response::Applied(Applied::Compact(it)) => client.send(it).await,
            Response::Applied(Applied::LeaseGrant(it)) => {
                leases::on_granted(self.call, LeaseId(it.id), it.ttl);
                client.send(it).await
            }
            Response::Applied(Applied::LeaseRevoke(it)) => client.send(it).await,
            Response::TimeToLive(it) => client.send(it).await,
            Response::Leases(it) => client.send(it).await,
            Response::Alarms(it) => client.send(it).await,
            Response::Status(it) => {
                client.send(StatusResponse { version: it.storage_version.clone(), ..it }).await
            }
            Response::Members(mut list) => {
                // Members are ordered by their IDs, which are their numbers.
                for (member, url) in list
                    .members
                    .iter_mut()
                    .zip(self.call.connection.iter().flat_map(|it| it.urls.iter()))
                {
                    member.client_ur_ls = vec![url.clone()];
                }
                client.send(list).await
            }
            other => panic!("unexpected response: {other:?}"),
        };
        Ok(())
    }

    async fn watch(self, mut requests: Requests<'_>) -> Result<(), Status> {
        let aimed = watches::Stream::open(self.call).await;
        let mut stream = self.server.open_watches(self.needs_leader).await.map_err(failed)?;
        self.client.begin();
        let id = stream.id;
        let receive = async {
            while let Some(Decoded::Watch(request)) = requests.try_next().await? {
                if let Some(input) = WatchInput::of_request(id, request) {
                    if let WatchInput::Create(_, request) = &input {
                        aimed.before_create(request).await;
                    }
                    self.server.send_to_hub(input);
                }
            }
            pending().await // A client that half-closes its stream still receives events.
        };
        let send = async {
            loop {
                let response =
                    stream.next().await.map_err(|it| Status::unavailable(it.reason()))?;
                aimed.before_response(&response).await;
                self.client.send(response).await;
            }
        };
        tokio::select! {
            biased;
            error = receive => error,
            error = send => error,
        }
    }

    async fn keep_alive(self, requests: Requests<'_>) -> Result<(), Status> {
        self.server.call(Request::Stream, self.needs_leader).await.map_err(failed)?;
        self.client.begin();
        let renewals = requests.map(|request| async move {
            let Decoded::Router(request @ Request::KeepAlive(lease)) = request? else {
                unreachable!("it is a renewal")
            };
            leases::on_renewal(self.call, lease).await;
            self.server.call(request, false).await.map_err(failed)
        });
        let mut renewals = renewals.buffered(KeepAliveLimits::DEFAULT.asked).boxed();
        let send = async {
            while let Some(Response::KeepAlive(renewed)) = renewals.try_next().await? {
                self.client.send(renewed).await;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            result = send => result,
            () = self.leader_lost(), if self.needs_leader => Err(failed(Unavailable::NoLeader.into())),
        }
    }

    /// Waits until the member has had no leader for three election timeouts (NL-2).
    async fn leader_lost(self) {
        let mut seen = Instant::now();
        while seen.elapsed() < 3 * ELECTION_TIMEOUT {
            sleep(POLL).await;
            if self.server.has_leader() {
                seen = Instant::now();
            }
        }
    }
}

pub(crate) fn failed(failure: Failure) -> Status {
    status(failure.status())
}

fn status((code, message): (Code, &str)) -> Status {
    Status::new(tonic::Code::from_i32(code.number()), message)
}
