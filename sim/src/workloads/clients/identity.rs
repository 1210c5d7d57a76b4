//! The credentials of clients, in plans with users.
//!
//! Even-numbered clients present a certificate; the others authenticate for a token.
//! Administrators, keepers, probers and operators present root's certificate.

use std::sync::Arc;

use quorate_core::api::{Credentials, TokenId};
use quorate_core::router::Request as ApiRequest;

use super::Client;
use crate::cluster::Cluster;
use crate::plan::Name;

/// Returns the credentials that a client sends with `request`.
pub(crate) fn credentials(
    cluster: &Cluster,
    clients: &[Client],
    client: usize,
    request: &ApiRequest,
) -> Credentials {
    if matches!(request, ApiRequest::Auth(_)) || client >= cluster.plan.settings.clients as usize {
        return root_credentials(cluster);
    }
    if !cluster.plan.settings.auth {
        return Credentials::None;
    }
    if client.is_multiple_of(2) {
        return Credentials::Certificate(Name::Number(client as u8).user().into());
    }
    clients[client].token.map_or(Credentials::None, |it| Credentials::Token(token(it)))
}

/// Returns root's certificate, or no credentials if the plan does not use auth.
pub(crate) fn root_credentials(cluster: &Cluster) -> Credentials {
    if !cluster.plan.settings.auth {
        return Credentials::None;
    }
    Credentials::Certificate(Arc::from(Name::Root.user()))
}

/// Returns the token issued by Authenticate call `number`.
pub(crate) fn token(number: u32) -> TokenId {
    let mut id = [0; 32];
    id[..4].copy_from_slice(&number.to_be_bytes());
    TokenId(id)
}
