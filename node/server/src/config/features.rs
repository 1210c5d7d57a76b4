//! Parses `--feature-gates`.

use super::flags::{UsageError, did_you_mean, nearest};
use super::{ConfigNotice, parse_bool};

const LOCAL_ADDRESS: &str = "SetMemberLocalAddr";

/// A supported etcd feature gate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Feature {
    /// Compare the member's data with its peers' at startup.
    InitialCorruptCheck,
    /// The leader compares the members after compactions.
    CompactHashCheck,
    /// Report the member as not serving during defragmentation.
    StopGrpcServiceOnDefrag,
}

/// The parsed value of `--feature-gates`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Features {
    /// Indexed by feature. `None` if the gate is not set.
    gates: [Option<bool>; Feature::ALL.len()],
    /// `AllAlpha`, which enables every gate that is not set explicitly.
    all_alpha: bool,
    /// `SetMemberLocalAddr`. `AllAlpha` does not include it, because it fails behind NAT.
    pub sets_local_address: bool,
}

impl Feature {
    const ALL: [Self; 3] =
        [Self::InitialCorruptCheck, Self::CompactHashCheck, Self::StopGrpcServiceOnDefrag];

    /// Returns etcd's name for the gate.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::InitialCorruptCheck => "InitialCorruptCheck",
            Self::CompactHashCheck => "CompactHashCheck",
            Self::StopGrpcServiceOnDefrag => "StopGRPCServiceOnDefrag",
        }
    }

    /// Returns the deprecated flag that the gate replaces.
    fn deprecated_flag(self) -> &'static str {
        match self {
            Self::InitialCorruptCheck => "--experimental-initial-corrupt-check",
            Self::CompactHashCheck => "--experimental-compact-hash-check-enabled",
            Self::StopGrpcServiceOnDefrag => "--experimental-stop-grpc-service-on-defrag",
        }
    }
}

impl Features {
    /// Parses `Name=bool` items, and adds a notice about gates without effect.
    pub(crate) fn read(
        gates: &[String],
        notices: &mut Vec<ConfigNotice>,
    ) -> Result<Self, UsageError> {
        let (mut features, mut ignored) = (Self::default(), Vec::new());
        for gate in gates.iter().map(|gate| gate.trim()).filter(|gate| !gate.is_empty()) {
            let invalid = || format!("--feature-gates: \"{gate}\" is not of the form Name=true");
            let (name, value) = gate.split_once('=').ok_or_else(invalid)?;
            let (name, value) = (name.trim(), parse_bool(value.trim()).map_err(|_| invalid())?);
            if let Some(feature) = Feature::ALL.into_iter().find(|known| known.name() == name) {
                features.gates[feature as usize] = Some(value);
            } else if name == "AllAlpha" {
                features.all_alpha = value;
            } else if name == LOCAL_ADDRESS {
                features.sets_local_address = value;
            } else if let near @ Some(_) =
                nearest(name, Feature::ALL.into_iter().map(Feature::name).chain([LOCAL_ADDRESS]))
            {
                let text = format!("--feature-gates: {name} is not known{}", did_you_mean(near));
                notices.push(ConfigNotice { is_warning: true, text });
            } else {
                ignored.push(name);
            }
        }
        if !ignored.is_empty() {
            let text = format!(
                "--feature-gates: {} has no effect: not configurable in Quorate",
                ignored.join(", ")
            );
            notices.push(ConfigNotice { is_warning: false, text });
        }
        Ok(features)
    }

    /// Whether a feature is enabled by its gate or by `old`, its deprecated flag. Setting both is
    /// an error.
    pub(crate) fn is_enabled(
        self,
        feature: Feature,
        old: Option<bool>,
    ) -> Result<bool, UsageError> {
        let (name, flag) = (feature.name(), feature.deprecated_flag());
        match (self.gates[feature as usize], old) {
            (Some(_), Some(_)) => Err(UsageError::new(format!(
                "cannot specify both {flag} and --feature-gates={name} at the same time, \
                 please use --feature-gates={name} only"
            ))),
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
            let mut notices = Vec::new();
            Features::read(&gates, &mut notices).map(|features| (features, notices.len()))
        };
        let on = Features { gates: [None, Some(true), None], ..Features::default() };
        assert_eq!(read("CompactHashCheck=true"), Ok((on, 0)));
        assert_eq!(read("LeaseCheckpoint=true,CompactHashCheck=true"), Ok((on, 1)));
        let (all, _) = read("AllAlpha=true,InitialCorruptCheck = false").unwrap();
        let is_on = |feature, old| all.is_enabled(feature, old).unwrap();
        assert!(
            is_on(Feature::CompactHashCheck, None)
                && !is_on(Feature::CompactHashCheck, Some(false))
        );
        assert!(!is_on(Feature::InitialCorruptCheck, None));
        let mut notices = Vec::new();
        Features::read(&["InitialCoruptCheck=true".to_owned()], &mut notices).unwrap();
        assert!(notices[0].is_warning && notices[0].text.ends_with("mean InitialCorruptCheck?"));
        assert_eq!(read(""), Ok((Features::default(), 0)));
        assert!(read("CompactHashCheck").is_err() && read("CompactHashCheck=maybe").is_err());
    }
}
