//! Carries statuses and converted data between this member and its peers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::try_unfold;
use http::{Request, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;
use quorate_common::http::response::unavailable;
use quorate_common::net::listener::Handler;
use quorate_common::net::remote::Remote;
use quorate_common::net::traffic::Flow;
use quorate_common::url::Url;
use quorate_core::migration::{Log, Participant, Status};
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;
use quorate_gateway::DrainedBody;
use tokio::sync::{Notify, watch};
use tokio::task::block_in_place;
use tonic::body::Body;
use tonic::codegen::BoxFuture;

use super::data_file::DataFile;
use crate::datadir::fence::Fence;
use crate::error::Cause;
use crate::link::Dialer;
use crate::peer::error::PeerRequestError;
use crate::peer::handshake::Handshake;
use crate::peer::migration_request::{self, PATH, TIMEOUT, downloaded_member};

const READ_BYTES: u64 = 1 << 20;
const OTHER_HISTORY: &str = "only one of the two has a freshly restored directory; restore all \
     members from the same backup, or replace the one that is outdated";
const MIGRATING: &str = "this member cannot serve yet: it is migrating from etcd";

/// The state that the driver shares with its tasks and the peer port.
pub(crate) struct Exchange {
    pub participant: Mutex<Participant>,
    /// Sent to contact all peers at once.
    pub dial: watch::Sender<()>,
    /// Notified after each request and response.
    pub received: Notify,
    /// Why the last exchange with each peer failed.
    pub errors: Mutex<BTreeMap<NodeId, String>>,
    pub fence: Fence,
    own: Identity,
    dialer: Dialer,
}

/// The peer port during a migration.
#[derive(Clone)]
pub(crate) struct MigrationPort(pub Arc<Exchange>);

impl Exchange {
    pub(crate) fn new(participant: Participant, fence: Fence, dialer: Dialer) -> Arc<Self> {
        Arc::new(Self {
            own: participant.agreement().status().identity(),
            participant: Mutex::new(participant),
            dial: watch::Sender::new(()),
            received: Notify::new(),
            errors: Mutex::default(),
            fence,
            dialer,
        })
    }

    /// Returns the status to send in a request. It is empty until this member has one.
    fn status(&self) -> Status {
        self.participant.lock().status().cloned().unwrap_or_default()
    }

    /// Requests the status of `peer`, at the first of its URLs that responds.
    pub(crate) async fn contact(&self, peer: NodeId) {
        let expected = Identity { member: peer, ..self.own };
        let mut response = Err(PeerRequestError::Failed("it has no valid peer URL".to_owned()));
        for url in self.urls(peer) {
            response =
                migration_request::exchange((&url, &self.dialer), expected, &self.status()).await;
            // While etcd runs at one of its URLs, a process at another is a copy.
            if response.as_ref().err().is_none_or(|error| *error == PeerRequestError::RunsEtcd) {
                break;
            }
        }
        match &response {
            Ok(theirs) if !self.participant.lock().is_comparable(theirs) => {
                self.errors.lock().insert(peer, OTHER_HISTORY.to_owned())
            }
            Ok(_) => self.errors.lock().remove(&peer),
            Err(error) => self.errors.lock().insert(peer, error.to_string()),
        };
        self.participant.lock().on_response(peer, response.ok());
        self.received.notify_one();
    }

    /// Downloads the converted data of `log` from the first holder that delivers it.
    pub(crate) async fn download(&self, log: &Log, holders: &[NodeId]) -> Result<(), String> {
        let mut last = "no member has a usable peer URL".to_owned();
        for url in holders.iter().flat_map(|holder| self.urls(*holder)) {
            match self.download_from(&url, log).await {
                Ok(()) => return Ok(()),
                Err(error) => last = format!("{url}: {error}"),
            }
        }
        Err(last)
    }

    async fn download_from(&self, url: &Url, log: &Log) -> Result<(), Cause> {
        let (peer, owner) = ((url, &self.dialer), NodeId(log.owner));
        let mut body = migration_request::download(peer, &self.status(), owner).await?;
        let mut file = DataFile::create(self.fence.converted(owner))?;
        while file.digest().0 <= log.size
            && let Some(frame) = self.dialer.wait(TIMEOUT, body.frame()).await?
        {
            let bytes = frame?.into_data().unwrap_or_default();
            block_in_place(|| file.write(&bytes))?;
        }
        if file.digest() != (log.size, log.checksum) {
            return Err("the data does not match its checksum".into());
        }
        Ok(block_in_place(|| file.finish())?)
    }

    fn urls(&self, peer: NodeId) -> Vec<Url> {
        let participant = self.participant.lock();
        let members = participant.contacts().filter(|member| member.id == peer.0);
        let mut urls: Vec<_> = members.map(|member| &member.peer_ur_ls).collect();
        urls.dedup();
        urls.into_iter().flatten().filter_map(|url| url.parse().ok()).collect()
    }

    /// Returns the status to respond with.
    fn on_request(&self, theirs: &Status) -> Option<Status> {
        let mut participant = self.participant.lock();
        if participant.on_request(theirs) {
            self.dial.send_replace(());
        }
        self.received.notify_one();
        participant.status().cloned()
    }

    async fn respond(&self, request: Request<DrainedBody>) -> Result<Response<Body>, String> {
        let downloaded = downloaded_member(request.uri().path());
        if downloaded.is_none() && request.uri().path() != PATH {
            if Handshake::parse(request.headers()).is_ok_and(|it| it.recipient() == self.own) {
                self.participant.lock().on_handshake();
                self.received.notify_one();
            }
            return Err(MIGRATING.to_owned());
        }
        let theirs = migration_request::read_status(request.into_body(), &self.dialer).await?;
        let (sender, own) = (theirs.identity(), self.on_request(&theirs));
        let own = own.ok_or("it has not converted its data")?;
        let Some(owner) = downloaded else { return Ok(migration_request::respond(Some(&own))) };
        if sender.cluster.0 != own.cluster || self.urls(sender.member).is_empty() {
            return Err(format!("{} is not a peer in this cluster", sender.member));
        }
        let file = File::open(self.fence.converted(owner));
        let file = file.map_err(|error| format!("cannot open the data of {owner}: {error}"))?;
        Ok(Response::new(Body::new(StreamBody::new(try_unfold(file, read_frame)))))
    }
}

/// Never responds with 403 or 410, which would tell an etcd peer that it was removed.
impl Handler for MigrationPort {
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn handle(&self, request: Request<DrainedBody>, _: &Arc<Remote>, _: Flow) -> Self::Future {
        let exchange = Arc::clone(&self.0);
        Box::pin(async move { Ok(exchange.respond(request).await.unwrap_or_else(unavailable)) })
    }
}

async fn read_frame(file: File) -> io::Result<Option<(Frame<Bytes>, File)>> {
    let read = move || {
        let mut bytes = Vec::with_capacity(READ_BYTES as usize);
        (&file).take(READ_BYTES).read_to_end(&mut bytes)?;
        Ok((!bytes.is_empty()).then(|| (Frame::data(bytes.into()), file)))
    };
    tokio::task::spawn_blocking(read).await?
}
