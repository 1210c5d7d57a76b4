//! The settings of all commands: the global flags, which can also be set in the environment.
//!
//! Difference from etcd: an invalid value in the environment is an error. etcdctl ignores it, so a
//! mistyped timeout silently becomes the default.

use std::ffi::{OsStr, OsString};
use std::ops::Deref;
use std::path::PathBuf;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, ValueHint};
use quorate_client::credentials::Login;
use quorate_client::failure::{Exit, Failure};
use quorate_client::settings::Settings as ClientSettings;
use quorate_common::go::parse_duration;
use quorate_common::tls::{Options, Pair};
use quorate_common::{text_file, to_stderr};

use super::flags::{self, ParseError};
use crate::output::Format;

/// The global flags.
#[derive(Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Token to use instead of --user and --password
    #[arg(long, default_value_t)]
    auth_jwt_token: String,
    /// CA bundle for verifying server certificates
    #[arg(long, default_value_t, value_hint = ValueHint::FilePath)]
    cacert: String,
    /// TLS client certificate file
    #[arg(long, default_value_t, value_hint = ValueHint::FilePath)]
    cert: String,
    /// Timeout for short-running commands
    #[arg(long, default_value = "5s", value_parser = parse_duration)]
    command_timeout: Duration,
    /// Print the settings to stderr
    #[arg(long)]
    debug: bool,
    /// Timeout for each connection attempt and for authentication
    #[arg(long, default_value = "2s", value_parser = parse_duration)]
    dial_timeout: Duration,
    /// DNS server to use instead of the system resolver
    #[arg(long, default_value_t)]
    pub discovery_dns: String,
    /// Domain whose SRV records list the endpoints
    #[arg(short, long, default_value_t)]
    pub discovery_srv: String,
    /// Suffix of the SRV service name
    #[arg(long, default_value_t)]
    pub discovery_srv_name: String,
    /// Comma-separated gRPC endpoints
    #[arg(long, default_value = "127.0.0.1:2379")]
    endpoints: Vec<String>,
    /// Print byte strings and IDs in hexadecimal
    #[arg(long)]
    hex: bool,
    /// Accept non-TLS endpoints in SRV records, unless other flags ask for TLS
    #[arg(long, default_value = "true")]
    pub insecure_discovery: bool,
    /// Skip server certificate verification
    #[arg(long)]
    insecure_skip_tls_verify: bool,
    /// Allow plaintext endpoints despite --cacert or --cert; false requires TLS even without them
    #[arg(long)]
    insecure_transport: Option<bool>,
    /// Idle time before a keepalive ping
    #[arg(long, default_value = "2s", value_parser = parse_duration)]
    keepalive_time: Duration,
    /// Timeout for a keepalive ping
    #[arg(long, default_value = "6s", value_parser = parse_duration)]
    keepalive_timeout: Duration,
    /// Private key for --cert
    #[arg(long, default_value_t, value_hint = ValueHint::FilePath)]
    key: String,
    /// Ignored: responses have no size limit
    #[arg(long, default_value_t)]
    max_recv_bytes: i64,
    /// Ignored: only the server limits requests
    #[arg(long, default_value_t)]
    max_request_bytes: i64,
    /// Password for --user, which is then only the name
    #[arg(long, default_value_t)]
    password: String,
    /// NAME or NAME:PASSWORD for authentication; prompts if the password is omitted
    #[arg(long, default_value_t)]
    user: String,
    /// Output format: fields, json, protobuf, simple or table
    #[arg(short, long, default_value = "simple", value_parser = ["fields", "json", "protobuf", "simple", "table"])]
    write_out: String,
}

/// Variables that belong to no flag.
const OTHER_VARIABLES: [&str; 2] = ["ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"];

/// The values of the global flags.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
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
    /// Validates the global flags, which were read from `matches`.
    pub(crate) fn new(flags: &Global, matches: &ArgMatches) -> Result<Self, Failure> {
        if flags.debug {
            for flag in global_flags() {
                let id = flag.get_id().as_str();
                let values = matches.get_raw(id).unwrap_or_default();
                let value = values.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(",");
                to_stderr!("{}={}", variable(id), redacted(id, &value));
            }
        }
        // Scripts raise these limits of etcdctl for large values.
        for (name, limit) in [
            ("max-recv-bytes", flags.max_recv_bytes),
            ("max-request-bytes", flags.max_request_bytes),
        ] {
            if limit != 0 {
                to_stderr!(
                    "warning: --{name} has no effect: this client does not limit message sizes"
                );
            }
        }
        let transport = Transport {
            flag_prefix: "",
            cacert: &flags.cacert,
            cert: &flags.cert,
            key: &flags.key,
            is_insecure: flags.insecure_transport,
        };
        let tls = transport.tls()?;
        let Some(format) = Format::named(&flags.write_out) else {
            return Err(Failure::new(Exit::Feature, "unsupported output format"));
        };
        let endpoints = flags::list(&flags.endpoints);
        let client = ClientSettings {
            tls: Options { accepts_any_server: flags.insecure_skip_tls_verify, ..tls },
            is_secure: transport.is_secure(),
            plaintext_needs: transport.requires_tls(&endpoints).then_some("--insecure-transport"),
            endpoints,
            dial_timeout: flags.dial_timeout,
            command_timeout: flags.command_timeout,
            is_timeout_given: is_given(matches, "command_timeout"),
            keepalive_time: flags.keepalive_time,
            keepalive_timeout: flags.keepalive_timeout,
            login: login(flags)?,
        };
        Ok(Self { client, format, hex: flags.hex })
    }
}

fn login(flags: &Global) -> Result<Option<Login>, Failure> {
    let invalid = |reason| Failure::new(Exit::Arguments, format!("--auth-jwt-token {reason}"));
    let malformed = || invalid("must be one line of ASCII text");
    // A token that was read from a file may have a byte-order mark and a line break.
    let token = text_file::decode(flags.auth_jwt_token.as_bytes()).map_err(|_| malformed())?;
    let token = token.trim();
    let (user, password) = (&flags.user, &flags.password);
    if token.is_empty() {
        return Ok(Login::new(user, password));
    }
    if !user.is_empty() || !password.is_empty() {
        return Err(invalid("cannot be combined with --user or --password"));
    }
    Login::of_token(token).map(Some).ok_or_else(malformed)
}

/// Returns a flag's value with any password or token removed.
fn redacted<'a>(id: &str, value: &'a str) -> &'a str {
    match id {
        "password" | "auth_jwt_token" if !value.is_empty() => "(hidden)",
        "user" => value.split(':').next().unwrap_or_default(),
        _ => value,
    }
}

/// The TLS flags for one cluster. An empty path means that the flag is not set.
pub(crate) struct Transport<'a> {
    /// The start of the flags' names, for errors.
    pub flag_prefix: &'static str,
    pub cacert: &'a str,
    pub cert: &'a str,
    pub key: &'a str,
    pub is_insecure: Option<bool>,
}

impl Transport<'_> {
    /// Returns the TLS options.
    pub(crate) fn tls(&self) -> Result<Options, Failure> {
        let file = |path: &str| (!path.is_empty()).then(|| PathBuf::from(path));
        let own = match (file(self.cert), file(self.key)) {
            (Some(certificate), Some(key)) => Some(Pair { certificate, key }),
            (None, None) => None,
            (Some(_), None) | (None, Some(_)) => {
                let prefix = self.flag_prefix;
                let text = format!("--{prefix}cert and --{prefix}key must be given together");
                return Err(Failure::new(Exit::Error, text));
            }
        };
        Ok(Options { own, trusted: file(self.cacert), ..Options::default() })
    }

    /// Whether endpoints without a scheme use TLS.
    pub(crate) fn is_secure(&self) -> bool {
        self.is_insecure == Some(false) || !self.cert.is_empty() || !self.cacert.is_empty()
    }

    /// Whether all endpoints must use TLS. A user who names an `http://` one has chosen plaintext.
    pub(crate) fn requires_tls(&self, endpoints: &[String]) -> bool {
        let has_plaintext = endpoints.iter().any(|endpoint| endpoint.starts_with("http://"));
        self.is_secure() && self.is_insecure != Some(true) && !has_plaintext
    }
}

/// Returns the definitions of the global flags. Their IDs are the names of the fields of [`Global`].
pub(crate) fn global_flags() -> Vec<Arg> {
    Global::augment_args(Command::new("global")).get_arguments().cloned().collect()
}

fn is_given(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id) == Some(ValueSource::CommandLine)
}

fn variable(id: &str) -> String {
    format!("ETCDCTL_{}", id.to_ascii_uppercase())
}

/// Turns the `ETCDCTL_*` variables into flags, to add to the command line that gave `matches`.
///
/// clap's own support for variables would let a flag override its variable silently.
pub(crate) fn flags_of_variables(
    global: &[Arg],
    matches: &ArgMatches,
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> Result<Vec<OsString>, Failure> {
    let mut words = Vec::new();
    for (name, value) in variables {
        let Some(name) = name.to_str().filter(|name| name.starts_with("ETCDCTL_")) else {
            continue;
        };
        let mut ids = global.iter().map(|flag| flag.get_id().as_str());
        let Some(id) = ids.find(|id| variable(id) == name) else {
            if !OTHER_VARIABLES.contains(&name) {
                // Omit the value, which may be a password under a misspelled name.
                log_variable("warn", "unrecognized environment variable", name);
            }
            continue;
        };
        if is_given(matches, id) {
            let text = "conflicting environment variable is shadowed by corresponding \
                        command-line flag (either unset environment variable or disable flag))";
            log_variable("fatal", text, name);
            return Err(Failure::silent(Exit::Error));
        }
        if value.is_empty() {
            continue;
        }
        let mut word = OsString::from(format!("--{}=", id.replace('_', "-")));
        word.push(value);
        words.push(word);
    }
    Ok(words)
}

/// Explains the error of a command line that was valid before the variables were added to it.
pub(crate) fn invalid_variable(error: ParseError) -> Failure {
    match error {
        ParseError::Invalid(text) => {
            Failure::new(Exit::Arguments, format!("in an ETCDCTL_* variable: {text}"))
        }
        ParseError::Help => unreachable!("no variable stands for --help"),
    }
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
        let given = flags::parse::<Global>(args).unwrap().matches;
        let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
        let mut words = flags_of_variables(&global_flags(), &given, variables)?;
        words.extend(args.iter().map(OsString::from));
        let words: Vec<_> = words.iter().map(|word| word.as_encoded_bytes()).collect();
        let all = flags::parse(&words).map_err(invalid_variable)?;
        Settings::new(&all.flags, &all.matches)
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
        assert_eq!((redacted("password", ""), redacted("password", "secret")), ("", "(hidden)"));
        assert_eq!((redacted("user", "root"), redacted("user", "root:secret")), ("root", "root"));
    }

    #[test]
    fn a_token_excludes_a_user_and_is_not_shown() {
        let given = settings(&[], &[("ETCDCTL_AUTH_JWT_TOKEN", "\u{feff}secret\r\n")]).unwrap();
        assert!(given.login.as_ref().is_some_and(|login| login.known().is_some()));
        assert!(!format!("{given:?}").contains("secret"));
        assert_eq!(redacted("auth_jwt_token", "secret"), "(hidden)");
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
