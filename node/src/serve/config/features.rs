//! `--feature-gates`: some of etcd's features, by name.

use super::flags::{did_you_mean, nearest};
use super::{Remark, bool_of};

/// The names of those that can be switched here.
const NAMES: [&str; 3] = ["InitialCorruptCheck", "CompactHashCheck", "StopGRPCServiceOnDefrag"];

/// Those that can be switched here; none: it was not said.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Features {
    /// `InitialCorruptCheck`
    pub initial_corrupt_check: Option<bool>,
    /// `CompactHashCheck`
    pub compact_hash_check: Option<bool>,
    /// `StopGRPCServiceOnDefrag`
    pub stop_grpc_service_on_defrag: Option<bool>,
    /// `AllAlpha`: those of which nothing was said are on.
    pub all_alpha: bool,
}

impl Features {
    /// What a list of names and values says. Adds a remark about names that set nothing.
    pub fn read(gates: &[String], remarks: &mut Vec<Remark>) -> Result<Self, String> {
        let (mut values, mut all_alpha, mut others) = ([None; NAMES.len()], false, Vec::new());
        for gate in gates.iter().map(|gate| gate.trim()).filter(|gate| !gate.is_empty()) {
            let wrong = || format!("--feature-gates: \"{gate}\" is not of the form Name=true");
            let (name, value) = gate.split_once('=').ok_or_else(wrong)?;
            let (name, value) = (name.trim(), bool_of(value.trim()).map_err(|_| wrong())?);
            if let Some(place) = NAMES.iter().position(|known| *known == name) {
                values[place] = Some(value);
            } else if name == "AllAlpha" {
                all_alpha = value;
            } else if let near @ Some(_) = nearest(name, NAMES.into_iter()) {
                let text = format!("--feature-gates: {name} is not known{}", did_you_mean(near));
                remarks.push(Remark { is_warning: true, text });
            } else {
                others.push(name);
            }
        }
        if !others.is_empty() {
            let text = format!(
                "--feature-gates: {} has no effect: such features are on or off here for good",
                others.join(", ")
            );
            remarks.push(Remark { is_warning: false, text });
        }
        let [initial_corrupt_check, compact_hash_check, stop_grpc_service_on_defrag] = values;
        Ok(Self {
            initial_corrupt_check,
            compact_hash_check,
            stop_grpc_service_on_defrag,
            all_alpha,
        })
    }

    /// The value of a feature that has a flag of its own, too. Not both may be given.
    pub fn one(
        self,
        gate: Option<bool>,
        old: Option<bool>,
        name: &str,
        flag: &str,
    ) -> Result<bool, String> {
        match (gate, old) {
            (Some(_), Some(_)) => Err(format!(
                "cannot specify both --experimental-{flag} and --feature-gates={name} at the same time, \
                 please use --feature-gates={name} only"
            )),
            (gate, old) => Ok(gate.or(old).unwrap_or(self.all_alpha)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_switched_by_name() {
        let read = |text: &str| {
            let gates: Vec<String> = text.split(',').map(str::to_owned).collect();
            let mut remarks = Vec::new();
            Features::read(&gates, &mut remarks).map(|features| (features, remarks.len()))
        };
        let on = Features { compact_hash_check: Some(true), ..Features::default() };
        assert_eq!(read("CompactHashCheck=true"), Ok((on, 0)));
        assert_eq!(read("LeaseCheckpoint=true,CompactHashCheck=true"), Ok((on, 1)));
        let (all, _) = read("AllAlpha=true,InitialCorruptCheck = false").unwrap();
        let is_on = |gate, old| all.one(gate, old, "", "").unwrap();
        assert!(is_on(all.compact_hash_check, None) && !is_on(all.compact_hash_check, Some(false)));
        assert!(!is_on(all.initial_corrupt_check, None));
        let mut remarks = Vec::new();
        Features::read(&["InitialCoruptCheck=true".to_owned()], &mut remarks).unwrap();
        assert!(remarks[0].is_warning && remarks[0].text.ends_with("mean InitialCorruptCheck?"));
        assert_eq!(read(""), Ok((Features::default(), 0)));
        assert!(read("CompactHashCheck").is_err() && read("CompactHashCheck=maybe").is_err());
    }
}
