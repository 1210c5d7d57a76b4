//! Translates etcd's YAML configuration file (`--config-file`) into flags.
//!
//! ```text
//!   name: n1                          --> --name=n1
//!   client-transport-security:
//!     cert-file: /etc/n1.crt          --> --cert-file=/etc/n1.crt
//! ```
//! As in etcd, a file overrides all other flags and variables. Unknown keys are logged and ignored,
//! unless they could be meant to require certificates.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;

use clap::{Arg, Command};
use quorate_common::command_line::takes_integer;
use quorate_common::text_file;

use super::flags::{did_you_mean, nearest};
use super::tls::{CLIENT_DEMANDS, PEER_DEMANDS, is_demand};
use super::unused::ConfigNotice;
use super::yaml::{self, Node};

/// A section's name, the prefix that turns its keys into flag names, and the exceptions as
/// `(key, flag)`.
type Section = (&'static str, &'static str, &'static [(&'static str, &'static str)]);

const SECTIONS: [Section; 7] = [
    (
        "client-transport-security",
        "",
        &[
            ("allowed-cn", "client-cert-allowed-cn"),
            ("allowed-hostname", "client-cert-allowed-hostname"),
        ],
    ),
    (
        "peer-transport-security",
        "peer-",
        &[
            ("allowed-cn", "peer-cert-allowed-cn"),
            ("allowed-hostname", "peer-cert-allowed-hostname"),
        ],
    ),
    ("socket-options", "socket-", &[]),
    ("discovery-config", "discovery-", &[]),
    // The only nested sections.
    ("discovery-config.client", "discovery-", &[]),
    ("discovery-config.client.secure", "discovery-", &[]),
    ("discovery-config.client.auth", "discovery-", &[("username", "discovery-user")]),
];

/// The only flag whose value may be a mapping: from names to URLs.
const INITIAL_CLUSTER: &str = "initial-cluster";

/// etcd has this key for both ports. The client port never checks addresses.
const CLIENT_SKIPS_ADDRESS: &str = "client-transport-security.skip-client-san-verification";

/// A key with its value and location.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Entry {
    section: Option<String>,
    key: String,
    /// `None` unless the value is a scalar or a list of scalars.
    value: Option<String>,
    line: usize,
}

/// Converts a file into command-line arguments for the flags of `command`.
pub(crate) fn read(
    path: &Path,
    command: &Command,
) -> Result<(Vec<OsString>, Vec<ConfigNotice>), String> {
    let shown = path.display();
    let text =
        text_file::decode(&text_file::read(path)?).map_err(|error| format!("{shown}: {error}"))?;
    let entries = parse(&indent_with_spaces(&text)).map_err(|error| format!("{shown}: {error}"))?;
    let (mut args, mut notices, mut mappings) = (Vec::new(), Vec::new(), BTreeSet::new());
    // Ignore `version`, where tools record the version of their own format.
    let find_flag = |name: &str| {
        command.get_arguments().find(|flag| flag.get_long() == Some(name) && name != "version")
    };
    for entry in entries.clone() {
        if let Some(key) =
            entry.section.as_ref().filter(|it| find_flag(&it.to_lowercase()).is_some())
        {
            if mappings.insert(key.clone()) {
                let text = format!(
                    "{shown}, line {}: {key} is ignored, because it is a mapping; it must have a \
                     single value or a list",
                    entry.line
                );
                if demands_certificates(key) {
                    return Err(text);
                }
                notices.push(ConfigNotice { is_warning: true, text });
            }
            continue;
        }
        let name = entry.flag().to_lowercase();
        if entry.value.as_ref().is_some_and(String::is_empty)
            && is_section(&entry.path().to_lowercase())
        {
            continue; // The section's keys are all commented out.
        }
        if entry.path() == CLIENT_SKIPS_ADDRESS {
            continue;
        }
        let Some(flag) = find_flag(&name) else {
            let names: Vec<&str> = command
                .get_arguments()
                .filter_map(Arg::get_long)
                .filter(|it| *it != name)
                .collect();
            let hint = did_you_mean(entry.nearest(&names));
            let (line, key) = (entry.line, without_value(&entry.path()));
            let text = format!("{shown}, line {line}: the key {key} is not known{hint}");
            if entry.is_about_tls() && !entry.is_anchor_for(&entries) {
                return Err(format!(
                    "{text}\nIgnoring a TLS setting could let anyone in: correct or remove it"
                ));
            }
            notices.push(ConfigNotice { is_warning: true, text });
            continue;
        };
        let Entry { key, value, line, .. } = entry;
        let nested = || format!("{shown}: line {line}: {key} must have a single value or a list");
        let value = value.ok_or_else(nested)?;
        if !value.is_empty() {
            args.push(format!("--{name}={}", flag_value(flag, value)).into());
        }
    }
    Ok((args, notices))
}

/// Converts YAML's additional spellings of booleans and numbers into the flag's syntax.
fn flag_value(flag: &Arg, value: String) -> String {
    let takes =
        |kind: &'static str| flag.get_value_names().is_some_and(|it| it.contains(&kind.into()));
    match (yaml::integer(&value), value.to_lowercase().as_str()) {
        // A number is in nanoseconds where a flag takes a duration.
        (Some(number), _) if takes("DURATION") => format!("{number}ns"),
        (Some(number), _) if takes_integer(flag) => number.to_string(),
        (_, "y" | "yes" | "on") if takes("BOOL") => "true".to_owned(),
        (_, "n" | "no" | "off") if takes("BOOL") => "false".to_owned(),
        _ => value,
    }
}

/// Redacts a key for messages. Without a space after the colon, YAML reads `password:secret` as one
/// key.
fn without_value(key: &str) -> String {
    key.split_once([':', '=', ' ']).map_or(key.to_owned(), |(name, _)| format!("{name}***"))
}

fn is_section(path: &str) -> bool {
    SECTIONS.iter().any(|(section, ..)| *section == path)
}

/// Whether a key names a flag that demands certificates, in the spelling of a flag or a variable.
fn demands_certificates(key: &str) -> bool {
    let key = key.to_lowercase().replace('_', "-");
    let flag = key.trim_start_matches('-').trim_start_matches("etcd-");
    let ports = [CLIENT_DEMANDS, PEER_DEMANDS];
    ports.iter().any(|port| port.certificate.contains(&flag) || port.names.contains(&flag))
}

impl Entry {
    /// Whether an unknown key is in a TLS section, which may be misspelled, or is such a section or
    /// a demand for certificates in the wrong place.
    fn is_about_tls(&self) -> bool {
        let path = self.path().to_lowercase().replace('_', "-");
        let outer = path.split('.').next().unwrap_or_default();
        let sections = [CLIENT_DEMANDS.section, PEER_DEMANDS.section];
        let is_in_section = path.split('.').any(|name| name.ends_with("-transport-security"))
            || nearest(outer, sections.into_iter()).is_some();
        is_in_section || (demands_certificates(&self.key) && self.has_demanding_value())
    }

    /// Whether it is under an unknown key, and an alias repeats it where it takes effect.
    fn is_anchor_for(&self, entries: &[Self]) -> bool {
        let repeats = |other: &Self| {
            let is_same = (&other.key, other.line) == (&self.key, self.line);
            let is_effective = other.section.is_none() || other.section().is_some();
            is_effective && (is_same || other.section.as_ref() == Some(&self.key))
        };
        self.section.is_some() && self.section().is_none() && entries.iter().any(repeats)
    }

    fn has_demanding_value(&self) -> bool {
        self.value.as_deref().is_none_or(is_demand)
    }

    fn section(&self) -> Option<&'static Section> {
        SECTIONS.iter().find(|(name, ..)| Some(*name) == self.section.as_deref())
    }

    /// Returns the name of the equivalent flag.
    fn flag(&self) -> String {
        let Some((_, prefix, exceptions)) = self.section() else { return self.path() };
        let other = exceptions.iter().find(|(key, _)| *key == self.key);
        other.map_or_else(|| format!("{prefix}{}", self.key), |(_, flag)| (*flag).to_owned())
    }

    /// Suggests a correction for an unknown key, given the names of all `flags`.
    fn nearest<'a>(&self, flags: &[&'a str]) -> Option<String> {
        let (flags, sections) = (flags.iter().copied(), SECTIONS.iter().map(|(name, ..)| *name));
        let near = match (&self.section, self.section()) {
            (None, _) => nearest(&self.key, flags.chain(sections)),
            (Some(section), None) => nearest(section, sections),
            (Some(_), Some((section, prefix, exceptions))) => {
                let key = |flag: &'a str| match exceptions.iter().find(|(_, other)| *other == flag)
                {
                    Some((key, _)) => Some(*key),
                    None => flag.strip_prefix(prefix),
                };
                let near = nearest(&self.key, flags.filter_map(key))?;
                return Some(format!("{section}.{near}"));
            }
        };
        near.map(str::to_owned)
    }

    fn path(&self) -> String {
        let section = self.section.iter().map(|section| format!("{section}."));
        section.chain([self.key.clone()]).collect()
    }
}

/// Replaces each tab of an indentation with two spaces. etcd accepts such tabs between brackets and
/// braces, but our parser rejects them there too.
fn indent_with_spaces(text: &str) -> String {
    let lines = text.split_inclusive(['\n', '\r']).map(|line| {
        let content = line.trim_start_matches(['\t', ' ']);
        line[..line.len() - content.len()].replace('\t', "  ") + content
    });
    lines.collect()
}

/// Returns all keys in order. As in etcd, only the first document is read.
fn parse(text: &str) -> Result<Vec<Entry>, String> {
    let mut entries = Vec::new();
    let mut documents = yaml::documents(text);
    match documents.next().transpose()? {
        None => {}
        Some((Node::Map(keys), _)) => add_keys(keys, None, &mut entries)?,
        // The text is not quoted: this may be a key file or an environment file with a password.
        Some((Node::Text(_) | Node::List(_), line)) => {
            return Err(format!("line {line}: expected a mapping entry of the form key: value"));
        }
    }
    for (document, _) in documents.map_while(Result::ok) {
        check_ignored(document, &entries)?;
    }
    Ok(entries)
}

/// Rejects a later document's demand for certificates, unless the first one has it too.
fn check_ignored(document: Node, used: &[Entry]) -> Result<(), String> {
    let Node::Map(keys) = document else { return Ok(()) };
    let mut ignored = Vec::new();
    // Any other mistake in it has no effect.
    let _ = add_keys(keys, None, &mut ignored);
    for entry in ignored {
        let is_repeated =
            used.iter().any(|it| it.path() == entry.path() && it.value == entry.value);
        if demands_certificates(&entry.flag()) && entry.has_demanding_value() && !is_repeated {
            let (line, key) = (entry.line, entry.path());
            return Err(format!(
                "line {line}: {key} would be ignored, because only the first YAML document is \
                 read: move it before the line with ---, or remove it"
            ));
        }
    }
    Ok(())
}

fn add_keys(
    keys: Vec<(String, usize, Node)>,
    section: Option<&str>,
    entries: &mut Vec<Entry>,
) -> Result<(), String> {
    for (key, line, node) in keys {
        let mut entry = Entry { section: section.map(str::to_owned), key, value: None, line };
        let path = entry.path();
        match node {
            Node::Text(text) => entry.value = Some(text),
            Node::List(items) if is_section(&path) || lists_members_as_mappings(&path, &items) => {
                return Err(format!(
                    "line {line}: {path} must be a mapping, with no dashes before its keys"
                ));
            }
            Node::List(items) => entry.value = join_list(&entry, items)?,
            Node::Map(members) if path.eq_ignore_ascii_case(INITIAL_CLUSTER) => {
                entry.value = Some(join_members(members)?);
            }
            Node::Map(keys) if section.is_none() || is_section(&path) => {
                add_keys(keys, Some(&path), entries)?;
                continue;
            }
            Node::Map(_) => {}
        }
        if let Some(other) = entries.iter().find(|other| other.path() == path) {
            let (first, path) = (other.line, without_value(&path));
            return Err(format!("line {line}: {path} is already set in line {first}: remove one"));
        }
        entries.push(entry);
    }
    Ok(())
}

fn lists_members_as_mappings(path: &str, items: &[Node]) -> bool {
    path.eq_ignore_ascii_case(INITIAL_CLUSTER) && items.iter().any(|it| matches!(it, Node::Map(_)))
}

/// Converts a mapping from names to one URL or a list of them into `name=url,..`.
fn join_members(members: Vec<(String, usize, Node)>) -> Result<String, String> {
    let mut pairs = Vec::new();
    for (name, line, node) in members {
        let invalid =
            || format!("line {line}: {INITIAL_CLUSTER} must map each name to its peer URLs");
        let items = if let Node::List(items) = node { items } else { vec![node] };
        if items.is_empty() {
            return Err(invalid());
        }
        for item in items {
            let Node::Text(urls) = item else { return Err(invalid()) };
            if urls.is_empty() {
                return Err(invalid());
            }
            pairs.extend(urls.split(',').map(|url| format!("{name}={}", url.trim())));
        }
    }
    Ok(pairs.join(","))
}

/// Joins a list with commas. Returns `None` if an item is not a scalar.
fn join_list(Entry { key, line, .. }: &Entry, items: Vec<Node>) -> Result<Option<String>, String> {
    let text = |item| if let Node::Text(text) = item { Some(text) } else { None };
    let values: Option<Vec<String>> = items.into_iter().map(text).collect();
    if key.ends_with("allowed-cn") && values.iter().flatten().any(|name| name.contains(',')) {
        return Err(format!(
            "line {line}: a name in {key} has a comma and would be split in two: use certificate \
             names without commas, or allowed-hostname"
        ));
    }
    Ok(values.map(|values| values.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str = "# comment\nname: 'n1'\nheartbeat-interval: 100 # ms\ndata-dir:\n\
                         log-outputs: [stderr, /var/log/q]\n\nclient-transport-security:\n  \
                         cert-file: a.crt\n  client-cert-auth: true\npeer-transport-security:\n  \
                         cert-file: \"p.crt\"\n  allowed-cn: m\n";

    fn flags(text: &str) -> Vec<(String, String)> {
        let entries = parse(text).unwrap();
        entries.into_iter().map(|entry| (entry.flag(), entry.value.unwrap())).collect()
    }

    #[test]
    fn keys_become_flags() {
        let expected = [
            ("name", "n1"),
            ("heartbeat-interval", "100"),
            ("data-dir", ""),
            ("log-outputs", "stderr,/var/log/q"),
            ("cert-file", "a.crt"),
            ("client-cert-auth", "true"),
            ("peer-cert-file", "p.crt"),
            ("peer-cert-allowed-cn", "m"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(flags(CLEAN), expected);
    }

    #[test]
    fn nested_sections_become_flags() {
        let text = "discovery-config:\n  token: t\n  client:\n    endpoints: [a, b]\n    auth:\n      \
                    username: u\n    secure:\n      cacert: c\n    dial-timeout: 5\nname: n\n";
        let expected = [
            ("discovery-token", "t"),
            ("discovery-endpoints", "a,b"),
            ("discovery-user", "u"),
            ("discovery-cacert", "c"),
            ("discovery-dial-timeout", "5"),
            ("name", "n"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(flags(text), expected);
    }

    #[test]
    fn encodings_and_whitespace_that_etcd_accepts_do_not_matter() {
        let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(bytes).collect()
        };
        let expected = words(CLEAN).unwrap();
        for bytes in [
            format!("\u{feff}{CLEAN}").into_bytes(),
            CLEAN.replace('\n', "\r\n").into_bytes(),
            CLEAN.replace('\n', "\r").into_bytes(),
            CLEAN.replace('\n', "\t\n").into_bytes(),
            CLEAN.replace(": ", ":\t").into_bytes(),
            CLEAN.replace("[stderr, ", "[\n\tstderr,\n\t").into_bytes(),
            utf16(CLEAN, u16::to_le_bytes),
            utf16(CLEAN, u16::to_be_bytes),
        ] {
            assert_eq!(words(bytes).as_ref(), Ok(&expected));
        }
    }

    #[test]
    fn malformed_bytes_are_an_error_that_does_not_quote_them() {
        let error = words(b"name: a\ndiscovery-password: hunter\xfc\n").unwrap_err();
        assert!(error.contains(": line 2: invalid text encoding"), "{error}");
        assert!(!error.contains("hunter"), "{error}");
    }

    #[test]
    fn mistyped_key_gets_suggestion() {
        let names =
            ["name", "initial-cluster", "cert-file", "peer-cert-file", "peer-cert-allowed-cn"];
        let suggestion = |text| parse(text).unwrap()[0].nearest(&names);
        for (text, key) in [
            ("inital-cluster: a", "initial-cluster"),
            ("--name: a", "name"),
            ("client-transport-securty:\n  cert-file: a", "client-transport-security"),
            ("peer-transport-security:\n  certfile: a", "peer-transport-security.cert-file"),
            ("peer-transport-security:\n  allow-cn: a", "peer-transport-security.allowed-cn"),
        ] {
            assert_eq!(suggestion(text).as_deref(), Some(key), "{text}");
        }
        assert_eq!(suggestion("colour: red"), None);
    }

    fn words(text: impl AsRef<[u8]>) -> Result<(Vec<OsString>, usize), String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        read(file.path(), &super::super::command()).map(|(args, notices)| (args, notices.len()))
    }

    #[test]
    fn accepts_anchors_merge_keys_and_yaml_numbers() {
        for (text, expected, unknown) in [
            ("name: &n a\ndata-dir: *n", "--name=a --data-dir=a", 0),
            ("name: a\n<<: {name: b, data-dir: c}", "--name=a --data-dir=c", 0),
            ("quota-backend-bytes: 8.589934592e+09", "--quota-backend-bytes=8589934592", 0),
            ("snapshot-count: 1_000\nname: 1_000", "--snapshot-count=1000 --name=1_000", 0),
            ("max-txn-ops: 0x10\nenable-pprof: y", "--max-txn-ops=16 --enable-pprof=true", 0),
            ("version: 3\nx: [{a: 1}]\ny: {a: {b: c}}\nname: a", "--name=a", 3),
        ] {
            let expected = expected.split(' ').map(OsString::from).collect();
            assert_eq!(words(text), Ok((expected, unknown)), "{text}");
        }
        assert!(
            words("name: [[a]]").unwrap_err().contains("line 1: name must have a single value")
        );
        let doubled = (1..40).map(|n| format!("k{n}: &a{n} [*a{0}, *a{0}]\n", n - 1));
        let doubled = format!("k0: &a0 x\n{}", doubled.collect::<String>());
        assert!(words(&doubled).unwrap_err().contains("too large"));
    }

    #[test]
    fn initial_cluster_may_be_a_mapping_and_other_known_keys_get_a_warning() {
        for text in [
            "initial-cluster:\n  a: u\n  b: [v, w]",
            "initial-cluster: {a: u, b: 'v, w'}",
            "Initial-Cluster:\n  a: u\n  b:\n  - v\n  - w",
        ] {
            assert_eq!(
                words(text),
                Ok((vec!["--initial-cluster=a=u,b=v,b=w".into()], 0)),
                "{text}"
            );
        }
        for text in ["a:", "a: []", "a: {url: u}"].map(|it| format!("initial-cluster:\n  {it}")) {
            let error = words(&text).unwrap_err();
            assert!(error.contains("line 2: initial-cluster must map each name"), "{error}");
        }
        let error = words("initial-cluster:\n- a: u\n- b: v").unwrap_err();
        assert!(error.contains("initial-cluster must be a mapping, with no dashes"), "{error}");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "listen-peer-urls:\n  a: secret\n  b: {c: d}").unwrap();
        let (args, notices) = read(file.path(), &super::super::command()).unwrap();
        assert_eq!((args.len(), notices.len()), (0, 1));
        assert!(notices[0].text.contains("listen-peer-urls is ignored, because it is a mapping"));
    }

    #[test]
    fn an_error_names_its_line() {
        for (text, part) in [
            ("name: a\nname: b\n", "line 2: name is already set in line 1"),
            ("name: 'a'  // n1\n", "line 1"),
            ("just words\n", "line 1: expected a mapping entry"),
            (
                "peer-transport-security:\n- auto-tls: true\n",
                "line 1: peer-transport-security must",
            ),
            ("a: b\n<<: c\n", "line 2: << must"),
            ("a: &a [*a]\n", "line 1: an alias refers to a node that contains it"),
            (&"- ".repeat(99), "line 1: the document is nested too deeply"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
