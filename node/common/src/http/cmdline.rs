//! The command line of this process, for `/debug/pprof/cmdline` and `/debug/vars`.

use http::{Response, StatusCode};
use tonic::body::Body;

use super::response::{TEXT, with_type};
use crate::logging::without_credentials;

/// The path of the endpoint.
pub const CMDLINE: &str = "/debug/pprof/cmdline";

/// The flags whose values may contain a password or a secret token.
const SECRET: [&str; 5] =
    ["discovery", "discovery-password", "discovery-proxy", "discovery-token", "discovery-user"];

/// Responds with the arguments, separated by NUL bytes as in Go.
pub fn cmdline() -> Response<Body> {
    with_type(StatusCode::OK, TEXT, arguments().join("\0"))
}

/// Returns the command line, with secrets masked.
pub fn arguments() -> Vec<String> {
    masked(std::env::args_os().map(|word| word.to_string_lossy().into_owned()))
}

fn masked(words: impl Iterator<Item = String>) -> Vec<String> {
    let is_secret = |flag: &str| flag.starts_with('-') && SECRET.contains(&flag.trim_matches('-'));
    let mut follows_secret_flag = false;
    let mask = |word: String| {
        let is_value = std::mem::replace(&mut follows_secret_flag, is_secret(&word));
        match word.split_once('=') {
            _ if is_value => "***".to_owned(),
            Some((flag, _)) if is_secret(flag) => format!("{flag}=***"),
            Some(_) | None => without_credentials(&word).into_owned(),
        }
    };
    words.map(mask).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_masked() {
        let line = "etcd -discovery-password a=b --discovery-user=ann:b --name discovery \
                    --initial-cluster=m=http://ann:b@h:1";
        let expected = "etcd -discovery-password *** --discovery-user=*** --name discovery \
                        --initial-cluster=m=http://***@h:1";
        assert_eq!(masked(line.split(' ').map(str::to_owned)).join(" "), expected);
    }
}
