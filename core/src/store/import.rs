//! Executes commands that another system has already admitted, such as those in etcd's WAL.

use core::mem;

use prost::Message;

use super::Store;
use crate::api::wire::Command;
use crate::api::wire::command::Action;
use crate::api::{Refusal, Subject};
use crate::entry::Entry;
use crate::request::check;

impl Store {
    /// Executes `action` regardless of permissions and alarms. Only for a store that has not joined
    /// a cluster yet. The applied index advances only if the state changes.
    ///
    /// Returns whether the state changed, or an error if the action could not have been proposed.
    pub fn import(&mut self, action: Action) -> Result<bool, Refusal> {
        check(&action)?;
        let (applied, compacted) = (self.applied, self.compact_revision());
        let alarms = self.check_alarms(&action).is_err().then(|| mem::take(&mut self.alarms));
        let (action, caller) = (Some(action), Subject::System.caller());
        let command = Command { action, caller, ..Command::default() }.encode_to_vec().into();
        let entry = Entry { index: applied.index.next(), term: applied.term, command };
        let effects = self.replay(&entry);
        if let Some(alarms) = alarms {
            self.alarms = alarms;
        }
        let has_changed = !effects.rows.is_empty() || self.compact_revision() != compacted;
        if !has_changed {
            self.applied = applied;
        }
        Ok(has_changed)
    }
}
