//! A member rejects reads if, and only if, a CORRUPT alarm names it.

use quorate_core::api::{Failure, RequestError};
use quorate_core::router::Request;

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker, ClientCall};
use crate::cluster::reply::Reply;
use crate::cluster::{Cluster, Name};

pub(crate) struct CorruptReads;

impl Checker for CorruptReads {
    fn on_client_read(&mut self, cluster: &Cluster, member: usize, call: ClientCall) -> Check {
        if !is_range(call) || !cluster.is_corrupt(member) {
            return Ok(());
        }
        let what = format!(
            "{} serves a range, although a CORRUPT alarm names it; expected an error",
            Name(member)
        );
        Violation::of(Invariant::Rejections, what)
    }

    fn on_client_reply(
        &mut self,
        cluster: &Cluster,
        member: usize,
        call: ClientCall,
        reply: &Reply,
    ) -> Check {
        let is_rejected = matches!(reply, Reply::Failed(Failure::Refused(RequestError::Corrupt)));
        if !is_rejected || !is_range(call) || cluster.is_corrupt(member) {
            return Ok(());
        }
        let what = format!(
            "{} rejects a range as corrupt, although no alarm names it; expected a result",
            Name(member)
        );
        Violation::of(Invariant::Rejections, what)
    }
}

fn is_range(call: ClientCall) -> bool {
    matches!(call.pending, Some((Request::Range(_) | Request::RangeStream(_), _)))
}
