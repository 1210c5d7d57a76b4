//! Authentication flags.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_common::go::parse_duration;

use super::Remark;
use super::flags::Misuse;
use crate::auth::{JwtOptions, Options};

/// The work factors that bcrypt supports.
const COSTS: std::ops::RangeInclusive<u32> = 4..=31;
const COST: u32 = 10;
const SIGNED_TTL: Duration = Duration::from_secs(300);

/// The default lifetime of a simple token, in seconds.
const SIMPLE_TTL: u64 = 300;

/// The flags about users.
#[derive(Args, Debug)]
#[command(next_help_heading = "Authentication")]
pub struct AuthFlags {
    /// Authentication token type: simple, or JWT in the form
    /// jwt,sign-method=ES256,priv-key=FILE,pub-key=FILE,ttl=5m
    #[arg(long, value_name = "KIND", default_value = "simple")]
    auth_token: String,
    /// Seconds of inactivity after which a simple token expires
    #[arg(long, value_name = "SECONDS", default_value_t = SIMPLE_TTL)]
    auth_token_ttl: u64,
    /// Cost factor for bcrypt password hashes, 4 to 31; each increment doubles the time
    #[arg(long, value_name = "COST", default_value_t = COST)]
    bcrypt_cost: u32,
}

impl AuthFlags {
    /// Validates the flags.
    pub fn check(
        self,
        takes_certificates: bool,
        remarks: &mut Vec<Remark>,
    ) -> Result<Options, Misuse> {
        let cost = if COSTS.contains(&self.bcrypt_cost) { self.bcrypt_cost } else { COST };
        if cost != self.bcrypt_cost {
            let text =
                format!("--bcrypt-cost {} is not between 4 and 31: using {COST}", self.bcrypt_cost);
            remarks.push(Remark { is_warning: true, text });
        }
        let jwt = match self.auth_token.split_once(',').unwrap_or((&self.auth_token, "")) {
            ("simple", _) => None,
            ("jwt", options) => Some(jwt(options)?),
            // The value is not quoted: the flag's name suggests that it takes a token.
            _ => return Err(Misuse::new("--auth-token must be simple or jwt,OPTIONS")),
        };
        let ttl = if self.auth_token_ttl == 0 { SIMPLE_TTL } else { self.auth_token_ttl };
        Ok(Options { jwt, ttl: Duration::from_secs(ttl), cost, takes_certificates })
    }
}

fn jwt(text: &str) -> Result<JwtOptions, String> {
    let (mut method, mut public, mut private, mut ttl) = (None, None, None, SIGNED_TTL);
    for pair in text.split(',').filter(|pair| !pair.is_empty()) {
        let Some((name, value)) = pair.split_once('=') else {
            return Err("--auth-token: each option must have the form name=value".to_owned());
        };
        match name {
            "sign-method" => method = Some(value.to_owned()),
            "pub-key" => public = Some(PathBuf::from(value)),
            "priv-key" => private = Some(PathBuf::from(value)),
            "ttl" => ttl = parse_duration(value).map_err(|why| format!("--auth-token: {why}"))?,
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
    Ok(JwtOptions { method, public, private, ttl: if ttl.is_zero() { SIGNED_TTL } else { ttl } })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(token: &str, cost: u32) -> (Result<Options, String>, usize) {
        let (auth_token, mut remarks) = (token.to_owned(), Vec::new());
        let flags = AuthFlags { auth_token, auth_token_ttl: 300, bcrypt_cost: cost };
        (flags.check(false, &mut remarks).map_err(|misuse| misuse.text), remarks.len())
    }

    #[test]
    fn the_kinds_of_tokens_are_read_as_etcd_writes_them() {
        assert!(check("simple", 10).0.unwrap().jwt.is_none());
        let text = "jwt,pub-key=/a/b.pub,priv-key=/a/b,sign-method=RS256,ttl=10m";
        let jwt = check(text, 10).0.unwrap().jwt.unwrap();
        let files = (jwt.public, jwt.private);
        assert_eq!(files, (Some("/a/b.pub".into()), Some("/a/b".into())));
        assert_eq!((jwt.method.as_str(), jwt.ttl), ("RS256", Duration::from_secs(600)));
        for (text, named) in [
            ("JWT", "simple or jwt"),
            ("jwt", "sign-method is missing"),
            ("jwt,sign-method=RS256,key=x", "\"key\""),
            ("jwt,sign-method", "name=value"),
            ("jwt,sign-method=RS256,ttl=x", "x"),
        ] {
            let error = check(text, 10).0.unwrap_err();
            assert!(error.contains(named), "{error}");
        }
    }

    #[test]
    fn an_impossible_work_factor_is_replaced_and_told() {
        assert_eq!(check("simple", 4).0.unwrap().cost, 4);
        let (options, remarks) = check("simple", 3);
        assert_eq!((options.unwrap().cost, remarks), (10, 1));
    }
}
