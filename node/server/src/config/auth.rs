//! Authentication flags.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_common::go::parse_duration;

use super::ConfigNotice;
use super::flags::UsageError;
use crate::auth::{JwtOptions, Options};

/// The work factors that bcrypt supports.
const COSTS: std::ops::RangeInclusive<u32> = 4..=31;
const DEFAULT_COST: u32 = 10;
const DEFAULT_JWT_TTL: Duration = Duration::from_secs(300);

/// The default lifetime of a simple token, in seconds.
const SIMPLE_TTL: u64 = 300;

/// The flags about users.
#[derive(Args, Debug)]
#[command(next_help_heading = "Authentication")]
pub(crate) struct AuthFlags {
    /// Authentication token type: simple, or JWT in the form
    /// jwt,sign-method=ES256,priv-key=FILE,pub-key=FILE,ttl=5m
    #[arg(long, value_name = "KIND", default_value = "simple")]
    auth_token: String,
    /// Seconds of inactivity after which a simple token expires
    #[arg(long, value_name = "SECONDS", default_value_t = SIMPLE_TTL)]
    auth_token_ttl: u64,
    /// Cost factor for bcrypt password hashes, 4 to 31; each increment doubles the time
    #[arg(long, value_name = "COST", default_value_t = DEFAULT_COST)]
    bcrypt_cost: u32,
}

impl AuthFlags {
    /// Validates the flags.
    pub(crate) fn check(
        self,
        client_cert_auth: bool,
        notices: &mut Vec<ConfigNotice>,
    ) -> Result<Options, UsageError> {
        let cost = if COSTS.contains(&self.bcrypt_cost) { self.bcrypt_cost } else { DEFAULT_COST };
        if cost != self.bcrypt_cost {
            let text = format!(
                "--bcrypt-cost {} is not between 4 and 31: using {DEFAULT_COST}",
                self.bcrypt_cost
            );
            notices.push(ConfigNotice { is_warning: true, text });
        }
        let jwt = match self.auth_token.split_once(',').unwrap_or((&self.auth_token, "")) {
            ("simple", _) => None,
            ("jwt", options) => Some(parse_jwt_options(options)?),
            // The value is not quoted: the flag's name suggests that it takes a token.
            _ => return Err(UsageError::new("--auth-token must be simple or jwt,OPTIONS")),
        };
        let ttl = if self.auth_token_ttl == 0 { SIMPLE_TTL } else { self.auth_token_ttl };
        Ok(Options {
            jwt,
            ttl: Duration::from_secs(ttl),
            cost,
            takes_certificates: client_cert_auth,
        })
    }
}

fn parse_jwt_options(text: &str) -> Result<JwtOptions, String> {
    let (mut method, mut public, mut private, mut ttl) = (None, None, None, DEFAULT_JWT_TTL);
    for option in text.split(',').filter(|option| !option.is_empty()) {
        let Some((name, value)) = option.split_once('=') else {
            return Err("--auth-token: each option must have the form name=value".to_owned());
        };
        match name {
            "sign-method" => method = Some(value.to_owned()),
            "pub-key" => public = Some(PathBuf::from(value)),
            "priv-key" => private = Some(PathBuf::from(value)),
            "ttl" => {
                ttl = parse_duration(value).map_err(|error| format!("--auth-token: {error}"))?;
            }
            _ => {
                return Err(format!(
                    "--auth-token: unknown option \"{name}\": use sign-method, pub-key, priv-key \
                     and ttl"
                ));
            }
        }
    }
    let method =
        method.ok_or("--auth-token: sign-method is missing; add sign-method=ES256, for example")?;
    Ok(JwtOptions {
        method,
        public,
        private,
        ttl: if ttl.is_zero() { DEFAULT_JWT_TTL } else { ttl },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(token: &str, cost: u32) -> (Result<Options, String>, usize) {
        let (auth_token, mut notices) = (token.to_owned(), Vec::new());
        let flags = AuthFlags { auth_token, auth_token_ttl: 300, bcrypt_cost: cost };
        (flags.check(false, &mut notices).map_err(|misuse| misuse.text), notices.len())
    }

    #[test]
    fn parses_etcd_auth_token_syntax() {
        assert!(check("simple", 10).0.unwrap().jwt.is_none());
        let text = "jwt,pub-key=/a/b.pub,priv-key=/a/b,sign-method=RS256,ttl=10m";
        let jwt = check(text, 10).0.unwrap().jwt.unwrap();
        let files = (jwt.public, jwt.private);
        assert_eq!(files, (Some("/a/b.pub".into()), Some("/a/b".into())));
        assert_eq!((jwt.method.as_str(), jwt.ttl), ("RS256", Duration::from_secs(600)));
        for (text, expected) in [
            ("JWT", "simple or jwt"),
            ("jwt", "sign-method is missing"),
            ("jwt,sign-method=RS256,key=x", "\"key\""),
            ("jwt,sign-method", "name=value"),
            ("jwt,sign-method=RS256,ttl=x", "x"),
        ] {
            let error = check(text, 10).0.unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn invalid_bcrypt_cost_falls_back_with_warning() {
        assert_eq!(check("simple", 4).0.unwrap().cost, 4);
        let (options, notices) = check("simple", 3);
        assert_eq!((options.unwrap().cost, notices), (10, 1));
    }
}
