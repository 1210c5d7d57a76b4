//! The settings of all commands: the global flags, which can also be set in the environment.
//!
//! Difference from etcd: an invalid value in the environment is an error. etcdctl ignores it, so a
//! mistyped timeout silently becomes the default.

use std::ffi::OsString;
use std::ops::Deref;
use std::path::PathBuf;

use quorate_client::credentials::Login;
use quorate_client::failure::{Exit, Failure};
use quorate_client::settings::Settings as ClientSettings;
use quorate_common::tls::{Options, Pair};
use quorate_common::to_stderr;

use super::flags::{Flag, Flags, Kind};
use crate::output::Format;

/// The global flags.
pub static GLOBAL: [Flag; 22] = [
    Flag::new("auth-jwt-token", Kind::Text, "", "token to use instead of --user and --password"),
    Flag::new("cacert", Kind::Text, "", "CA bundle for verifying server certificates"),
    Flag::new("cert", Kind::Text, "", "TLS client certificate file"),
    Flag::new("command-timeout", Kind::Duration, "5s", "timeout for short-running commands"),
    Flag::switch("debug", "print the settings to stderr"),
    Flag::new(
        "dial-timeout",
        Kind::Duration,
        "2s",
        "timeout for each connection attempt and for authentication",
    ),
    Flag::new("discovery-dns", Kind::Text, "", "DNS server to use instead of the system resolver"),
    Flag::new("discovery-srv", Kind::Text, "", "domain whose SRV records list the endpoints")
        .short('d'),
    Flag::new("discovery-srv-name", Kind::Text, "", "suffix of the SRV service name"),
    Flag::new("endpoints", Kind::List, "127.0.0.1:2379", "comma-separated gRPC endpoints"),
    Flag::switch("hex", "print byte strings and IDs in hexadecimal"),
    Flag::new("insecure-discovery", Kind::Bool, "true", "accept non-TLS endpoints in SRV records"),
    Flag::switch("insecure-skip-tls-verify", "skip server certificate verification"),
    Flag::new("insecure-transport", Kind::Bool, "true", "connect without TLS"),
    Flag::new("keepalive-time", Kind::Duration, "2s", "idle time before a keepalive ping"),
    Flag::new("keepalive-timeout", Kind::Duration, "6s", "timeout for a keepalive ping"),
    Flag::new("key", Kind::Text, "", "private key for --cert"),
    Flag::new("max-recv-bytes", Kind::Int, "0", "ignored: responses have no size limit"),
    Flag::new("max-request-bytes", Kind::Int, "0", "ignored: only the server limits requests"),
    Flag::new("password", Kind::Text, "", "password for --user, which is then only the name"),
    Flag::new(
        "user",
        Kind::Text,
        "",
        "name[:password] for authentication; prompts if the password is omitted",
    ),
    Flag::new(
        "write-out",
        Kind::Text,
        "simple",
        "output format: fields, json, protobuf, simple or table",
    )
    .short('w'),
];

/// The message size limits of etcdctl, which scripts raise for large values. This client has none.
const SIZE_LIMITS: [&str; 2] = ["max-recv-bytes", "max-request-bytes"];

/// Variables that belong to no flag.
const OTHER_VARIABLES: [&str; 2] = ["ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"];

/// The values of the global flags.
#[derive(Clone, Debug)]
pub struct Settings {
    /// How to connect.
    pub client: ClientSettings,
    /// The output format.
    pub format: Format,
    /// Whether to print bytes and IDs in hexadecimal.
    pub hex: bool,
}

impl Deref for Settings {
    type Target = ClientSettings;

    fn deref(&self) -> &ClientSettings {
        &self.client
    }
}

impl Settings {
    /// Reads the settings from the flags and the `ETCDCTL_*` environment variables.
    pub fn new(
        flags: &mut Flags,
        variables: impl Iterator<Item = (OsString, OsString)>,
    ) -> Result<Self, Failure> {
        take_variables(flags, variables)?;
        if flags.bool("debug") {
            for flag in &GLOBAL {
                to_stderr!("{}={}", variable(flag.name), redacted(flag, flags.text(flag.name)));
            }
        }
        for name in SIZE_LIMITS.into_iter().filter(|name| flags.int(name) != 0) {
            to_stderr!("warning: --{name} has no effect: this client does not limit message sizes");
        }
        let (tls, is_secure) = transport(flags, "")?;
        let Some(format) = Format::named(flags.text("write-out")) else {
            return Err(Failure::new(Exit::Feature, "unsupported output format"));
        };
        let client = ClientSettings {
            endpoints: flags.list("endpoints"),
            tls: Options { accepts_any_server: flags.bool("insecure-skip-tls-verify"), ..tls },
            is_secure,
            dial_timeout: flags.duration("dial-timeout"),
            command_timeout: flags.duration("command-timeout"),
            is_timeout_given: flags.is_given("command-timeout"),
            keepalive_time: flags.duration("keepalive-time"),
            keepalive_timeout: flags.duration("keepalive-timeout"),
            login: login(flags)?,
        };
        Ok(Self { client, format, hex: flags.bool("hex") })
    }

    /// Returns the settings for the destination of `make-mirror`, from the `--dest-` flags.
    pub fn of_destination(&self, flags: &Flags, endpoint: String) -> Result<Self, Failure> {
        let (tls, is_secure) = transport(flags, "dest-")?;
        let login = Login::new(flags.text("dest-user"), flags.text("dest-password"));
        let login = login.map(|login| login.with_prompt("Destination Password: "));
        let client = ClientSettings {
            endpoints: vec![endpoint],
            tls,
            is_secure,
            login,
            ..self.client.clone()
        };
        Ok(Self { client, ..*self })
    }
}

fn login(flags: &Flags) -> Result<Option<Login>, Failure> {
    // A token that was read from a file may end with a line break.
    let token = flags.text("auth-jwt-token").trim_start_matches('\u{feff}').trim();
    let (user, password) = (flags.text("user"), flags.text("password"));
    if token.is_empty() {
        return Ok(Login::new(user, password));
    }
    let invalid = |reason| Failure::new(Exit::Arguments, format!("--auth-jwt-token {reason}"));
    if !user.is_empty() || !password.is_empty() {
        return Err(invalid("cannot be combined with --user or --password"));
    }
    Login::of_token(token).map(Some).ok_or_else(|| invalid("must be one line of ASCII text"))
}

/// Returns a flag's value with any password or token removed.
fn redacted<'a>(flag: &Flag, value: &'a str) -> &'a str {
    match flag.name {
        "password" | "auth-jwt-token" if !value.is_empty() => "(hidden)",
        "user" => value.split(':').next().unwrap_or_default(),
        _ => value,
    }
}

/// Returns the TLS options from the flags with this prefix, and whether endpoints without a scheme
/// use TLS.
fn transport(flags: &Flags, prefix: &str) -> Result<(Options, bool), Failure> {
    let text = |name| flags.text(&format!("{prefix}{name}"));
    let file = |name| Some(text(name)).filter(|path| !path.is_empty()).map(PathBuf::from);
    let own = match (file("cert"), file("key")) {
        (Some(certificate), Some(key)) => Some(Pair { certificate, key }),
        (None, None) => None,
        (Some(_), None) | (None, Some(_)) => {
            let text = format!("--{prefix}cert and --{prefix}key must be given together");
            return Err(Failure::new(Exit::Error, text));
        }
    };
    let trusted = file("cacert");
    let is_secure =
        own.is_some() || trusted.is_some() || !flags.bool(&format!("{prefix}insecure-transport"));
    Ok((Options { own, trusted, ..Options::default() }, is_secure))
}

fn variable(flag: &str) -> String {
    format!("ETCDCTL_{}", flag.to_ascii_uppercase().replace('-', "_"))
}

fn take_variables(
    flags: &mut Flags,
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> Result<(), Failure> {
    for (name, value) in variables {
        let Some(name) = name.to_str().filter(|name| name.starts_with("ETCDCTL_")) else {
            continue;
        };
        let Some(flag) = GLOBAL.iter().find(|flag| variable(flag.name) == name) else {
            if !OTHER_VARIABLES.contains(&name) {
                // Omit the value, which may be a password under a misspelled name.
                log_variable("warn", "unrecognized environment variable", name);
            }
            continue;
        };
        let value = value.as_encoded_bytes();
        if flags.is_given(flag.name) {
            let text = "conflicting environment variable is shadowed by corresponding \
                        command-line flag (either unset environment variable or disable flag))";
            log_variable("fatal", text, name);
            return Err(Failure::silent(Exit::Error));
        }
        if !value.is_empty() {
            flags.set(flag.name, value).map_err(|reason| {
                Failure::new(
                    Exit::Arguments,
                    format!(
                        "invalid value {}for {name}: {reason}",
                        crate::ctl::flags::quoted(value)
                    ),
                )
            })?;
        }
    }
    Ok(())
}

/// Logs a message about an environment variable, in etcdctl's format.
fn log_variable(level: &str, text: &str, variable: &str) {
    let variable = serde_json::Value::from(variable);
    to_stderr!("{{\"level\":\"{level}\",\"msg\":\"{text}\",\"environment-variable\":{variable}}}");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(args: &[&str], variables: &[(&str, &str)]) -> Result<Settings, Failure> {
        let args: Vec<OsString> = args.iter().map(OsString::from).collect();
        let mut flags = Flags::new(GLOBAL.iter().collect());
        flags.parse(&args).map_err(|_| Failure::silent(Exit::Error))?;
        Settings::new(&mut flags, variables.iter().map(|(name, value)| (name.into(), value.into())))
    }

    #[test]
    fn environment_variable_sets_a_flag() {
        let variables = [("ETCDCTL_ENDPOINTS", "a:1,b:2"), ("ETCDCTL_API", "3"), ("OTHER", "x")];
        let settings = settings(&["-w", "json"], &variables).unwrap();
        assert_eq!(settings.endpoints, ["a:1", "b:2"]);
        assert_eq!(settings.format, Format::Json);
    }

    #[test]
    fn flag_conflicts_with_its_variable_even_if_empty() {
        let failure = settings(&["--hex"], &[("ETCDCTL_HEX", "")]).unwrap_err();
        assert_eq!(failure, Failure::silent(Exit::Error));
    }

    #[test]
    fn a_password_is_not_shown() {
        let variables = [("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", "secret")];
        let settings = settings(&[], &variables).unwrap();
        let text = format!("{settings:?}");
        assert!(text.contains("\"root\"") && !text.contains("secret"), "{text}");
        let [password, user] = ["password", "user"]
            .map(|name| GLOBAL.iter().find(|flag| flag.name == name).expect("a global flag"));
        assert_eq!((redacted(password, ""), redacted(password, "secret")), ("", "(hidden)"));
        assert_eq!((redacted(user, "root"), redacted(user, "root:secret")), ("root", "root"));
    }

    #[test]
    fn a_token_excludes_a_user_and_is_not_shown() {
        let given = settings(&[], &[("ETCDCTL_AUTH_JWT_TOKEN", "secret\r\n")]).unwrap();
        assert!(given.login.as_ref().is_some_and(|login| login.known().is_some()));
        assert!(!format!("{given:?}").contains("secret"));
        assert_eq!(redacted(&GLOBAL[0], "secret"), "(hidden)");
        for args in [["--auth-jwt-token=secret", "--user=a"], ["--auth-jwt-token", "secret\nb"]] {
            let failure = settings(&args, &[]).unwrap_err();
            assert!(failure.exit == Exit::Arguments && !format!("{failure:?}").contains("secret"));
        }
    }

    #[test]
    fn size_limits_are_accepted_and_invalid_values_are_not() {
        settings(&["--max-recv-bytes", "9", "--max-request-bytes=10_000_000"], &[]).unwrap();
        let failure = settings(&["-w", "xml"], &[]).unwrap_err();
        assert_eq!(failure, Failure::new(Exit::Feature, "unsupported output format"));
        let failure = settings(&[], &[("ETCDCTL_DIAL_TIMEOUT", "abc")]).unwrap_err();
        assert_eq!(failure.exit, Exit::Arguments);
    }
}
