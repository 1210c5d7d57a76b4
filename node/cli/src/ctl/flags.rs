//! Parses flags as etcdctl does: before or after the command, as `--name value` or `--name=value`,
//! until `--`. A boolean takes a value only as `--name=value`.
//!
//! Flags are declared in tables. Values are validated during parsing and stored verbatim. Defaults
//! are not stored, so a command can tell whether a flag was set.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use quorate_common::go;

/// One flag.
pub struct Flag {
    /// The name, without dashes.
    pub name: &'static str,
    /// Its short form: `-w` for `--write-out`.
    pub short: Option<char>,
    /// The type of its value.
    pub kind: Kind,
    /// Its value, as text, when it is not given.
    pub default: &'static str,
    /// What it does, in one line.
    pub help: &'static str,
}

/// The type of a flag's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// true or false.
    Bool,
    /// A signed integer.
    Int,
    /// An unsigned integer.
    Unsigned,
    /// A Go duration, such as `5s`.
    Duration,
    /// Any text.
    Text,
    /// Any bytes: a key, or a part of one.
    Bytes,
    /// A comma-separated list. Repeating the flag appends to it.
    List,
}

/// The flags that a command knows, with the values given to them.
pub struct Flags {
    known: Vec<&'static Flag>,
    given: BTreeMap<&'static str, Vec<u8>>,
    before_dashes: Option<usize>,
}

/// Why parsing stopped.
#[derive(PartialEq, Eq, Debug)]
pub enum ParseError {
    /// `-h` or `--help`.
    Help,
    /// The arguments are invalid.
    Invalid(String),
}

impl Flag {
    /// Declares a flag without a short form.
    pub const fn new(
        name: &'static str,
        kind: Kind,
        default: &'static str,
        help: &'static str,
    ) -> Self {
        Self { name, short: None, kind, default, help }
    }

    /// Declares a boolean that defaults to false.
    pub const fn switch(name: &'static str, help: &'static str) -> Self {
        Self::new(name, Kind::Bool, "false", help)
    }

    /// Adds a short form.
    pub const fn short(mut self, letter: char) -> Self {
        self.short = Some(letter);
        self
    }

    fn check(&self, value: &[u8]) -> Result<(), String> {
        let value = match str::from_utf8(value) {
            Ok(value) => value,
            Err(_) if self.kind == Kind::Bytes => return Ok(()),
            Err(_) => return Err("not valid UTF-8".to_owned()),
        };
        match self.kind {
            Kind::Bool => go::parse_bool(value).map(drop),
            Kind::Int => go::parse_int(value).map(drop),
            Kind::Unsigned => go::parse_unsigned(value).map(drop),
            Kind::Duration => go::parse_duration(value).map(drop),
            Kind::Text | Kind::Bytes | Kind::List => Ok(()),
        }
    }
}

impl Flags {
    /// Creates a parser for these flags.
    pub fn new(known: Vec<&'static Flag>) -> Self {
        Self { known, given: BTreeMap::new(), before_dashes: None }
    }

    /// Parses the flags, and returns the positional arguments.
    pub fn parse(&mut self, args: &[OsString]) -> Result<Vec<Vec<u8>>, ParseError> {
        let mut positional = Vec::new();
        let mut args = args.iter().map(|arg| arg.as_bytes());
        while let Some(arg) = args.next() {
            match arg {
                b"--" => {
                    self.before_dashes = Some(positional.len());
                    positional.extend(args.map(<[u8]>::to_vec));
                    break;
                }
                [b'-', b'-', long @ ..] => self.take_long(long, &mut args)?,
                [b'-', letters @ ..] if !letters.is_empty() => {
                    self.take_short(&text(letters), &mut args)?;
                }
                other => positional.push(other.to_vec()),
            }
        }
        Ok(positional)
    }

    /// Returns the number of positional arguments before `--`, if that was present.
    pub const fn before_dashes(&self) -> Option<usize> {
        self.before_dashes
    }

    /// Returns whether a flag before the command consumes the next argument.
    pub fn takes_next(&self, arg: &str) -> bool {
        if arg.contains('=') || arg == "--help" || arg == "-h" {
            return false;
        }
        let flag = match arg.strip_prefix("--") {
            Some(name) => self.known.iter().find(|flag| flag.name == name),
            None => self
                .known
                .iter()
                .find(|flag| flag.short.is_some() && flag.short == arg.chars().nth(1)),
        };
        // In `-wjson` the value follows the letter in the same argument.
        let alone = arg.starts_with("--") || arg.chars().count() == 2;
        alone && flag.is_none_or(|flag| flag.kind != Kind::Bool)
    }

    /// Sets a flag from another source, such as the environment.
    pub fn set(&mut self, name: &str, value: &[u8]) -> Result<(), String> {
        let flag = self.flag(name);
        self.store(flag, value)
    }

    /// Returns whether the flag was set explicitly.
    pub fn is_given(&self, name: &str) -> bool {
        self.given.contains_key(self.flag(name).name)
    }

    /// Returns a flag's value as text.
    pub fn text(&self, name: &str) -> &str {
        str::from_utf8(self.bytes(name)).expect("checked when it was set")
    }

    /// Returns a flag's raw value, or its default.
    pub fn bytes(&self, name: &str) -> &[u8] {
        let flag = self.flag(name);
        self.given.get(flag.name).map_or(flag.default.as_bytes(), Vec::as_slice)
    }

    /// Returns the value of a boolean flag.
    pub fn bool(&self, name: &str) -> bool {
        go::parse_bool(self.text(name)).expect("checked when it was set")
    }

    /// Returns the value of an integer flag.
    pub fn int(&self, name: &str) -> i64 {
        go::parse_int(self.text(name)).expect("checked when it was set")
    }

    /// Returns the value of a duration flag.
    pub fn duration(&self, name: &str) -> Duration {
        go::parse_duration(self.text(name)).expect("checked when it was set")
    }

    /// Returns the items of a list flag, without surrounding whitespace and quotes.
    pub fn list(&self, name: &str) -> Vec<String> {
        let parts = self.text(name).split(',').map(|part| part.trim().trim_matches('"'));
        parts.filter(|part| !part.is_empty()).map(str::to_owned).collect()
    }

    fn take_long<'a>(
        &mut self,
        long: &[u8],
        rest: &mut impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), ParseError> {
        let mut parts = long.splitn(2, |byte| *byte == b'=');
        let (name, value) = (parts.next().map(text).unwrap_or_default(), parts.next());
        if name.is_empty() || name.starts_with('-') {
            // Omit the value, as it may be secret: `---password=secret`.
            let shown = if name.is_empty() { text(long) } else { name };
            return Err(ParseError::Invalid(format!("bad flag syntax: --{shown}")));
        }
        let Some(flag) = self.known.iter().copied().find(|flag| flag.name == name) else {
            return Err(unknown(name == "help", || format!("unknown flag: --{name}")));
        };
        let missing = || format!("flag needs an argument: --{name}");
        let value = value_of(flag, value, rest).ok_or_else(|| ParseError::Invalid(missing()))?;
        self.store_argument(flag, value)
    }

    /// Parses `-w json`, `-w=json` or `-wjson`. Booleans may precede it in the same argument:
    /// `-dwjson`.
    fn take_short<'a>(
        &mut self,
        letters: &str,
        rest: &mut impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), ParseError> {
        let mut left = letters;
        while let Some(letter) = left.chars().next() {
            left = &left[letter.len_utf8()..];
            let Some(flag) = self.known.iter().copied().find(|flag| flag.short == Some(letter))
            else {
                // Omit the value, as it may be secret: `-password=secret` or `-uroot:secret`.
                let letters = letters.split(['=', ':']).next().unwrap_or_default();
                let text = || format!("unknown shorthand flag: '{letter}' in -{letters}");
                return Err(unknown(letter == 'h', text));
            };
            let value = match left.strip_prefix('=') {
                Some(value) => Some(value.as_bytes()),
                None if flag.kind == Kind::Bool || left.is_empty() => None,
                None => Some(left.as_bytes()),
            };
            let is_last = value.is_some() || flag.kind != Kind::Bool;
            let missing = || format!("flag needs an argument: '{letter}' in -{letters}");
            let value =
                value_of(flag, value, rest).ok_or_else(|| ParseError::Invalid(missing()))?;
            self.store_argument(flag, value)?;
            if is_last {
                break;
            }
        }
        Ok(())
    }

    fn store_argument(&mut self, flag: &'static Flag, value: &[u8]) -> Result<(), ParseError> {
        self.store(flag, value).map_err(|reason| {
            let letter = flag.short.map_or(String::new(), |letter| format!("-{letter}, "));
            let (name, value) = (flag.name, quoted(value));
            ParseError::Invalid(format!(
                "invalid argument {value}for \"{letter}--{name}\" flag: {reason}"
            ))
        })
    }

    fn store(&mut self, flag: &'static Flag, value: &[u8]) -> Result<(), String> {
        flag.check(value)?;
        match self.given.get_mut(flag.name) {
            Some(list) if flag.kind == Kind::List => {
                list.push(b',');
                list.extend_from_slice(value);
            }
            Some(_) | None => drop(self.given.insert(flag.name, value.to_owned())),
        }
        Ok(())
    }

    fn flag(&self, name: &str) -> &'static Flag {
        self.known
            .iter()
            .copied()
            .find(|flag| flag.name == name)
            .unwrap_or_else(|| panic!("--{name} is not declared"))
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn unknown(asks_for_help: bool, text: impl FnOnce() -> String) -> ParseError {
    if asks_for_help { ParseError::Help } else { ParseError::Invalid(text()) }
}

/// Quotes a rejected value, followed by a space. A value that is not UTF-8 is omitted, because it
/// may be a password.
pub fn quoted(value: &[u8]) -> String {
    str::from_utf8(value).map_or(String::new(), |_| go::quote(value) + " ")
}

fn value_of<'a: 'b, 'b>(
    flag: &Flag,
    attached: Option<&'b [u8]>,
    rest: &mut impl Iterator<Item = &'a [u8]>,
) -> Option<&'b [u8]> {
    attached.or_else(|| if flag.kind == Kind::Bool { Some(b"true") } else { rest.next() })
}

#[cfg(test)]
mod tests {
    use super::*;

    static FLAGS: [Flag; 5] = [
        Flag::switch("prefix", ""),
        Flag::new("rev", Kind::Int, "0", ""),
        Flag::new("endpoints", Kind::List, "a", ""),
        Flag::new("write-out", Kind::Text, "simple", "").short('w'),
        Flag::switch("debug", "").short('d'),
    ];

    fn parse(args: &[&str]) -> Result<(Flags, Vec<String>), ParseError> {
        let args: Vec<OsString> = args.iter().map(OsString::from).collect();
        let mut flags = Flags::new(FLAGS.iter().collect());
        let positional = flags.parse(&args)?;
        Ok((flags, positional.iter().map(|other| text(other)).collect()))
    }

    fn parse_error(args: &[&str]) -> String {
        match parse(args) {
            Err(ParseError::Invalid(text)) => text,
            Err(ParseError::Help) => "help".to_owned(),
            Ok(_) => "taken".to_owned(),
        }
    }

    #[test]
    fn flags_may_stand_anywhere_and_two_dashes_end_them() {
        let (flags, positional) =
            parse(&["k", "--rev", "0x10", "--prefix", "-dwjson", "-", "--", "--rev"]).unwrap();
        assert_eq!(positional, ["k", "-", "--rev"]);
        assert_eq!(flags.before_dashes(), Some(2));
        assert_eq!((flags.int("rev"), flags.bool("prefix"), flags.bool("debug")), (16, true, true));
        assert_eq!(flags.text("write-out"), "json");
        assert!(!flags.is_given("endpoints") && flags.list("endpoints") == ["a"]);
    }

    #[test]
    fn list_flags_accumulate_and_boolean_values_need_an_equals_sign() {
        let (flags, positional) =
            parse(&["--endpoints", "b,c", "--endpoints=d", "--prefix=false", "true"]).unwrap();
        assert_eq!(flags.list("endpoints"), ["b", "c", "d"]);
        assert_eq!((flags.bool("prefix"), positional), (false, vec!["true".to_owned()]));
    }

    #[test]
    fn errors_match_etcdctl() {
        let invalid = "strconv.ParseBool: parsing \"x\": invalid syntax";
        let table = [
            (vec!["--zz"], "unknown flag: --zz".to_owned()),
            (vec!["-dz"], "unknown shorthand flag: 'z' in -dz".to_owned()),
            (vec!["--rev"], "flag needs an argument: --rev".to_owned()),
            (vec!["-w"], "flag needs an argument: 'w' in -w".to_owned()),
            (vec!["--=1"], "bad flag syntax: --=1".to_owned()),
            (vec!["-d=x"], format!("invalid argument \"x\" for \"-d, --debug\" flag: {invalid}")),
            (vec!["--rev", "1", "-h"], "help".to_owned()),
        ];
        for (args, expected) in table {
            assert_eq!(parse_error(&args), expected);
        }
    }

    #[test]
    fn only_bytes_flags_accept_invalid_utf8() {
        use std::os::unix::ffi::OsStringExt;
        static KEY: Flag = Flag::new("key", Kind::Bytes, "", "");
        let mut flags = Flags::new(FLAGS.iter().chain([&KEY]).collect());
        let mut parse = |arg: &[u8]| flags.parse(&[OsString::from_vec(arg.to_vec())]);
        let message = "invalid argument for \"-w, --write-out\" flag: not valid UTF-8";
        assert_eq!(parse(b"--write-out=p\xe4ss"), Err(ParseError::Invalid(message.to_owned())));
        assert_eq!(parse(b"--key=\xff="), Ok(Vec::new()));
        assert_eq!(flags.bytes("key"), b"\xff=");
    }

    #[test]
    fn a_list_may_have_blanks_and_quotes() {
        let (flags, _) = parse(&["--endpoints", "a, \"b\",c\r"]).unwrap();
        assert_eq!(flags.list("endpoints"), ["a", "b", "c"]);
    }
}
