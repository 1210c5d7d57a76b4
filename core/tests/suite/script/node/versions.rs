//! Script commands for the cluster version: `hears`, `downgrade` and `version`.

use bytes::Bytes;
use quorate_core::api::wire::Downgrade;
use quorate_core::api::wire::command::Action;
use quorate_core::member::Input;
use quorate_core::request::{self, RequestLimits};
use quorate_core::types::Seconds;
use quorate_core::version::Release;

use super::Node;
use crate::script::Words;

impl Node {
    pub(super) fn run_versions(&mut self, verb: &str, words: &mut Words<'_>) -> Result<(), String> {
        if verb == "version" {
            self.lines.push(format!("version {}", self.store.version()));
            return Ok(());
        }
        if verb == "hears" {
            let of = words.next()? == "of";
            let peer = words.node().filter(|_| of).ok_or("n1 hears of which node?")?;
            let release = Release::parse(words.next()?).ok_or("expected a version such as 3.6")?;
            self.handle([Input::PeerRelease(peer, release)]);
            return Ok(());
        }
        let target = match words.next()? {
            "cancel" => None,
            _ => {
                Some(Release::parse(words.next()?).ok_or("downgrade n1 to 3.6, or cancel")?.into())
            }
        };
        let id = self.waiters.id();
        self.waiters.wait(id, 0, Bytes::new()).expect("the waiters have capacity");
        let action = Action::Downgrade(Downgrade { target });
        let request = request::command(id.into(), action, Seconds(1), RequestLimits::USUAL);
        self.handle([Input::Request(id, request.map_err(|error| error.to_string())?)]);
        Ok(())
    }
}
