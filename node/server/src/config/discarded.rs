//! Rejects a configuration file that discards a flag or variable on which safety depends.
//!
//! As in etcd, a file overrides all flags and variables. That is harmless if it repeats them. It is
//! not if the member would then admit clients without a certificate, or start without its data.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use quorate_common::command_line;

use super::flags::{self, UsageError};
use super::tls::{CLIENT_DEMANDS, Demands, PEER_DEMANDS, is_demand, is_local};
use super::{Config, PortTls, command};
use crate::datadir::fence::Fence;
use crate::datadir::foreign::{belongs_to_etcd, is_ours};

/// The flags and variables beside a configuration file. They may be invalid.
pub(crate) struct Discarded<'a> {
    arguments: Vec<OsString>,
    variables: &'a [(OsString, OsString)],
}

/// A flag or a variable. It displays as its name.
struct Setting<'a> {
    name: String,
    value: &'a OsStr,
}

impl<'a> Discarded<'a> {
    /// Each flag in `words` must have two dashes.
    pub(crate) fn new(words: &[OsString], variables: &'a [(OsString, OsString)]) -> Self {
        Self { arguments: command_line::normalize(&command(), words), variables }
    }

    /// Checks the member that the file configures.
    pub(crate) fn check_member(&self, config: &Config) -> Result<(), UsageError> {
        self.check_client_port(&config.client_tls)?;
        if !config.listen_peer.iter().all(is_local) {
            self.check_port(&config.peer_tls, &PEER_DEMANDS)?;
        }
        self.check_data_dir(&config.data_dir)
    }

    /// Checks the client port of a member or a proxy.
    pub(crate) fn check_client_port(&self, tls: &PortTls) -> Result<(), UsageError> {
        self.check_port(tls, &CLIENT_DEMANDS)
    }

    fn check_port(&self, tls: &PortTls, demands: &Demands) -> Result<(), UsageError> {
        let mut unmet = Vec::new();
        if !tls.options.asks_clients {
            unmet.extend(demands.certificate);
        }
        if tls.options.allowed.is_empty() {
            unmet.extend(demands.names);
        }
        for flag in unmet {
            for setting in self.settings(flag) {
                if is_demand(&setting.value.to_string_lossy()) {
                    let section = demands.section;
                    return Err(UsageError::new(format!(
                        "{setting} is ignored beside a configuration file, so the certificates \
                         that it demands would not be required: move it into the file's \
                         {section} section, or remove it"
                    )));
                }
            }
        }
        Ok(())
    }

    fn check_data_dir(&self, own: &Path) -> Result<(), UsageError> {
        for setting in self.settings("data-dir") {
            let named = Path::new(setting.value);
            if has_member_data(named) && !has_member_data(own) {
                let (named, own) = (named.display(), own.display());
                return Err(UsageError::new(format!(
                    "{setting} is ignored beside a configuration file, so this member would \
                     start empty in {own}, although {named} has a member's data: set data-dir in \
                     the file to that directory, or remove {setting} to start without the data"
                )));
            }
        }
        Ok(())
    }

    /// Returns the last use of a flag, and its variable, unless they are empty.
    fn settings(&self, flag: &str) -> Vec<Setting<'_>> {
        let mut settings = Vec::new();
        if let Some(argument) = self.arguments.iter().rfind(|it| flags::is_flag(it, flag)) {
            let name = format!("--{flag}");
            let value = argument.as_bytes()[name.len()..].strip_prefix(b"=").unwrap_or(b"true");
            settings.push(Setting { name, value: OsStr::from_bytes(value) });
        }
        let name = flags::variable(flag);
        if let Some((_, value)) = self.variables.iter().find(|(key, _)| *key == *name) {
            settings.push(Setting { name, value: flags::unquoted(value) });
        }
        settings.retain(|setting| !setting.value.is_empty());
        settings
    }
}

impl fmt::Display for Setting<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// During a migration from etcd, the data may be only in the fence.
fn has_member_data(root: &Path) -> bool {
    let member = root.join("member");
    is_ours(&member) || belongs_to_etcd(&member) || Fence::of(root).is_own()
}
