//! Maintains connections to all peers, and accepts incoming ones.
//!
//! ```text
//!   membership change --> connections are opened, readdressed or closed
//!   handshake from a known peer       accepted
//!                  an unlisted one    accepted, because this member may not have applied its addition
//!                  a removed member   rejected, with the reason
//! ```

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode, Version};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto;
use quorate_common::net::tcp;
use quorate_common::net::wire::Wire;
use quorate_common::stream::Stream;
use quorate_core::link::TimeoutScale;
use quorate_core::startup::Start;
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;
use quorate_gateway::DrainedBody;
use tokio::time::sleep;
use tonic::body::Body;

use super::connections::PeerConnections;
use super::handshake::{self, Handshake, PeerRejection};
use super::{deferral, directory_headers, identity_check, release_headers};
use crate::link::Peers;
use crate::member::Member;

/// How long connections to a removed member stay open, so that it can learn of its removal.
const REMOVAL_GRACE: Duration = Duration::from_secs(3);
/// The maximum number of connected peers that are not in the local member list.
const MAX_UNLISTED: usize = 16;

thread_local! {
    /// The last wrong recipient that was logged. Each member serves its peers on its own thread.
    static LOGGED: Cell<Option<NodeId>> = const { Cell::new(None) };
}

/// The connections of this member to all others.
pub(crate) struct Acceptor {
    member: Arc<Member>,
    peers: Arc<Peers>,
    open: Mutex<BTreeMap<NodeId, Arc<PeerConnections>>>,
}

impl Acceptor {
    /// Connects to all peers. Must be called inside the runtime.
    pub(crate) fn new(member: Arc<Member>, peers: Arc<Peers>) -> Arc<Self> {
        let begin = |link| PeerConnections::start(link, Arc::clone(&member));
        let links = peers.links();
        let open = links.iter().map(|(peer, link)| (*peer, begin(Arc::clone(link)))).collect();
        let acceptor = Arc::new(Self { member, peers, open: Mutex::new(open) });
        acceptor.update_members();
        acceptor
    }

    /// Updates the connections for added, readdressed and removed members. Must be called inside
    /// the runtime.
    pub(crate) fn update_members(&self) {
        let (members, removed) = {
            let store = self.member.store();
            let removed = |peer: &NodeId| store.has_removed(*peer);
            let gone = self.peers.links().keys().copied().filter(removed).collect::<Vec<_>>();
            (store.members().to_vec(), gone)
        };
        let mut open = self.lock();
        for peer in removed {
            let Some(connections) = open.remove(&peer) else { continue };
            tracing::info!(%peer, "removed remote peer");
            // Stop dialing it.
            self.peers.add(peer, Vec::new());
            connections.readdress();
            let peers = Arc::clone(&self.peers);
            tokio::spawn(async move {
                sleep(peers.dialer.scale().time(REMOVAL_GRACE)).await;
                connections.close();
                peers.remove(peer);
            });
        }
        let others = members.into_iter().filter(|it| it.id != self.member.identity.member.0);
        for member in others {
            let (peer, urls) = (NodeId(member.id), member.peer_ur_ls);
            if self.peers.urls(peer).as_ref() == Some(&urls) && open.contains_key(&peer) {
                continue;
            }
            tracing::info!(%peer, urls = urls.join(","), "connecting to a peer");
            let link = self.peers.add(peer, urls);
            match open.get(&peer) {
                Some(connections) => connections.readdress(),
                None => {
                    open.insert(peer, PeerConnections::start(link, Arc::clone(&self.member)));
                }
            }
        }
    }

    /// Keeps the connection of a peer that has passed the identity check.
    fn accept(
        &self,
        incoming: Handshake,
        process: Start,
        request: Request<DrainedBody>,
    ) -> Result<Response<Body>, PeerRejection> {
        let removed = self.member.store().has_removed(incoming.from);
        let connections = (!removed).then(|| self.connections(incoming.from)).flatten();
        let connections = connections.ok_or_else(|| incoming.unknown_member())?;
        release_headers::check_and_record(&self.member, incoming.from, request.headers())?;
        connections.accept(hyper::upgrade::on(request), incoming.protocol, process);
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        handshake::accept(response.headers_mut());
        release_headers::write(response.headers_mut());
        Ok(response)
    }

    /// Returns the connections to a peer, creating them for an unlisted one if the limit allows.
    fn connections(&self, peer: NodeId) -> Option<Arc<PeerConnections>> {
        let mut open = self.lock();
        if let Some(connections) = open.get(&peer) {
            return Some(Arc::clone(connections));
        }
        let unlisted = self.peers.links().values().filter(|link| link.urls().is_empty()).count();
        if peer == self.member.identity.member || unlisted >= MAX_UNLISTED {
            return None;
        }
        tracing::info!(%peer, "accepting a peer that is not in the local member list yet");
        let link = self.peers.add(peer, Vec::new());
        let connections = PeerConnections::start(link, Arc::clone(&self.member));
        open.insert(peer, Arc::clone(&connections));
        Some(connections)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<PeerConnections>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Responds to a handshake. The identity check runs even before there is an `acceptor`.
pub(crate) fn respond(
    member: &Member,
    acceptor: Option<&Acceptor>,
    request: Request<DrainedBody>,
) -> Result<Response<Body>, PeerRejection> {
    // HTTP/2 cannot upgrade a whole connection.
    if request.version() != Version::HTTP_11 {
        let text = format!("the peer handshake requires HTTP/1.1, not {:?}", request.version());
        return Err(handshake::reject(StatusCode::HTTP_VERSION_NOT_SUPPORTED, text));
    }
    let incoming = Handshake::parse(request.headers())?;
    let hello = identity_check::read(incoming.from, incoming.recipient(), request.headers())?;
    let hello = hello.ok_or_else(directory_headers::missing)?;
    if let Err(deferred) = identity_check::screen(member, &hello) {
        incoming.check(member.identity)?;
        if let Some(connections) = acceptor.and_then(|it| it.lock().get(&incoming.from).cloned()) {
            connections.wake();
        }
        return Ok(deferral::response(member, incoming.from, deferred));
    }
    // A handshake for another member can also show that this one is stale.
    let checked = identity_check::check(member, &hello);
    log_wrong_recipient(incoming, member);
    incoming.check(member.identity)?;
    let mut response = checked
        .and_then(|()| acceptor.ok_or_else(|| identity_check::not_joined(incoming.to)))
        .and_then(|acceptor| acceptor.accept(incoming, hello.from.start, request))
        .unwrap_or_else(PeerRejection::into_response);
    identity_check::write(member, incoming.from, response.headers_mut());
    Ok(response)
}

/// Logs etcd's line if peers expect another member at this address, as after a replacement.
fn log_wrong_recipient(incoming: Handshake, member: &Member) {
    let own = member.identity;
    let Identity { cluster, member: expected } = incoming.recipient();
    let is_wrong = cluster == own.cluster && expected != own.member;
    if is_wrong && LOGGED.replace(Some(expected)) != Some(expected) {
        let (peer, name) = (incoming.from, member.names.get(incoming.from));
        tracing::warn!(%peer, name, %expected, "ignored streaming request; ID mismatch");
    }
}

/// Returns the raw stream of an upgraded connection, and any bytes received after the handshake.
pub(crate) async fn upgraded(
    upgrade: OnUpgrade,
    scale: TimeoutScale,
) -> Result<(Stream, Bytes), String> {
    let upgraded = upgrade.await.map_err(|error| error.to_string())?;
    let parts = auto::upgrade::downcast::<TokioIo<Wire>>(upgraded);
    let parts = parts.map_err(|_| "unexpected connection type".to_owned())?;
    let (stream, rest) = parts.io.into_inner().into_stream();
    if let Some(socket) = stream.tcp() {
        tcp::configure(socket, scale)
            .map_err(|error| format!("cannot configure the socket: {error}"))?;
    }
    Ok((stream, [&parts.read_buf, &rest[..]].concat().into()))
}

/// The acceptor, which is set once this member has joined its cluster.
pub(crate) type OnceJoined = Arc<OnceLock<Arc<Acceptor>>>;
