//! Makes clap read flags, and report errors, as etcdctl does.
//!
//! Commands declare their flags with clap's derive macros, and [`go_syntax`] adapts them all:
//!
//! | Type | Accepts |
//! |---|---|
//! | `bool` | `--name`, `--name=false`, but no separate value |
//! | `i64`, `u64` | `-1`, `0x10`, `1_000` |
//! | any other | the next argument, even if that starts with a dash |
//!
//! Each command counts its own positional arguments, because etcdctl has a message for each case.

use std::any::TypeId;
use std::error::Error as _;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use quorate_common::go;

/// The ID of a command's positional arguments.
const POSITIONAL: &str = "positional";

/// The flags whose value may contain a password or a token.
const SECRET_FLAGS: [&str; 6] = [
    "--auth-jwt-token",
    "--dest-password",
    "--dest-user",
    "--new-user-password",
    "--password",
    "--user",
];

const NOT_UTF8: &str = "not valid UTF-8";

/// Parses the arguments of one command in a tree of subcommands.
pub(crate) struct Parser {
    root: Command,
    /// The names that lead to the selected command, such as `["lease", "grant"]`.
    path: Vec<String>,
}

/// A valid command line.
pub(crate) struct Parsed<T> {
    /// The values of the flags.
    pub flags: T,
    /// The positional arguments.
    pub args: Vec<Vec<u8>>,
    /// The number of positional arguments before `--`, if that was present.
    pub before_dashes: Option<usize>,
    /// The flags of the selected command, including the shared ones.
    pub matches: ArgMatches,
}

/// Why parsing stopped.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum ParseError {
    /// `-h` or `--help`.
    Help,
    /// The arguments are invalid.
    Invalid(String),
}

/// Parses the flags that `T` declares.
pub(crate) fn parse<T: Args>(words: &[impl AsRef<[u8]>]) -> Result<Parsed<T>, ParseError> {
    let words: Vec<_> = words.iter().map(|word| OsString::from_vec(word.as_ref().into())).collect();
    Parser::new(T::augment_args(Command::new("flags")), Vec::new(), &[]).parse(&words)
}

/// Returns the items of a list flag, without surrounding whitespace and quotes.
pub(crate) fn list(values: &[String]) -> Vec<String> {
    let items = values.iter().flat_map(|value| value.split(','));
    let items = items.map(|item| item.trim().trim_matches('"'));
    items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

impl Parser {
    /// Selects the command at `path`, and adds the `shared` flags to it. The other commands are
    /// left alone, because preparing them all would slow down every start.
    pub(crate) fn new(root: Command, path: Vec<String>, shared: &[Arg]) -> Self {
        let root = root.no_binary_name(true).args_override_self(true);
        Self { root: prepare(root, &path, shared), path }
    }

    /// Parses the arguments of the selected command. A group such as `lease` requests its help.
    pub(crate) fn parse<T: FromArgMatches>(
        &mut self,
        words: &[OsString],
    ) -> Result<Parsed<T>, ParseError> {
        let after_dashes = self.scan(words)?;
        let line = self.path.iter().map(OsStr::new).chain(words.iter().map(OsString::as_os_str));
        let matches = self.root.try_get_matches_from_mut(line);
        let matches = matches.map_err(|error| self.translate(&error, words))?;
        if self.selected().has_subcommands() {
            return Err(ParseError::Help);
        }
        let flags = T::from_arg_matches(&matches).map_err(|error| self.translate(&error, words))?;
        let mut matches = matches;
        while let Some((_, subcommand)) = matches.remove_subcommand() {
            matches = subcommand;
        }
        let args = matches.try_get_raw(POSITIONAL).ok().flatten().unwrap_or_default();
        let args: Vec<_> = args.map(|arg| arg.as_bytes().to_vec()).collect();
        let before_dashes = after_dashes.map(|count| args.len().saturating_sub(count));
        Ok(Parsed { flags, args, before_dashes, matches })
    }

    /// Returns the help of the selected command. Its `override_usage` shows only its arguments.
    pub(crate) fn help(&mut self) -> String {
        // This copies a group's flags into its commands.
        self.root.build();
        let name = self.commands().map(Command::get_name).collect::<Vec<_>>().join(" ");
        let command = self.selected();
        let arguments = match command.get_overridden_usage() {
            Some(arguments) => format!(" {arguments}"),
            None if command.has_subcommands() => " <command>".to_owned(),
            None => String::new(),
        };
        let template = format!(
            "NAME:\n  {name} - {{about}}\n\nUSAGE:\n  {name} [options]{arguments}\n\n\
             {{all-args}}{{after-help}}"
        );
        command.clone().help_template(template).render_help().to_string()
    }

    fn selected(&self) -> &Command {
        self.commands().last().unwrap_or(&self.root)
    }

    fn flag(&self, word: &OsStr) -> Option<&Arg> {
        self.commands().flat_map(Command::get_arguments).find(|flag| is_spelled(flag, word))
    }

    /// Returns the commands from the root to the selected one.
    fn commands(&self) -> impl Iterator<Item = &Command> {
        let mut names = self.path.iter();
        std::iter::successors(Some(&self.root), move |command| {
            command.find_subcommand(names.next()?)
        })
    }

    /// Returns the number of arguments after `--`, which clap does not report.
    ///
    /// Also rejects `--rev $UNSET --password=secret`, which would use the password as the value of
    /// `--rev`, and show it in an error.
    fn scan(&self, words: &[OsString]) -> Result<Option<usize>, ParseError> {
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if word == "--" {
                return Ok(Some(words.len()));
            }
            if self.flag(word).is_some_and(takes_next) {
                let value = words.next().map(|value| value.to_string_lossy()).unwrap_or_default();
                if SECRET_FLAGS.contains(&flag_name(&value)) {
                    return Err(missing_value(&word.to_string_lossy()));
                }
            }
        }
        Ok(None)
    }

    /// Rewords an error as etcdctl's. A mistyped flag may run on into a secret, as in
    /// `-psecret` or `--user:root:secret`, so only its name is shown.
    fn translate(&self, error: &clap::Error, words: &[OsString]) -> ParseError {
        let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
        let argument = context(ContextKind::InvalidArg);
        let name = flag_name(&argument);
        let short = self.flag(OsStr::new(name)).and_then(Arg::get_short);
        ParseError::Invalid(match error.kind() {
            // `--help` is the only flag that accepts no value.
            ErrorKind::DisplayHelp | ErrorKind::TooManyValues => return ParseError::Help,
            ErrorKind::UnknownArgument => match argument.strip_prefix("--") {
                Some(long) if long.is_empty() || long.starts_with('-') => {
                    format!("bad flag syntax: {name}")
                }
                Some(_) => {
                    let secret_flag = SECRET_FLAGS.into_iter().find(|flag| name.starts_with(flag));
                    let shown = secret_flag.unwrap_or(name);
                    let rest = if shown == argument { "" } else { "..." };
                    format!("unknown flag: {shown}{rest}")
                }
                None => {
                    let letter = argument.chars().nth(1).unwrap_or('-');
                    format!("unknown shorthand flag: '{letter}' in -{letter}")
                }
            },
            ErrorKind::InvalidValue => {
                let is_long = words.last().is_some_and(|last| last == name);
                return match short {
                    Some(letter) if !is_long => missing_value(&format!("-{letter}")),
                    Some(_) | None => missing_value(name),
                };
            }
            // The next flag was taken for the value.
            ErrorKind::ValueValidation if context(ContextKind::InvalidValue).starts_with("--") => {
                return missing_value(name);
            }
            ErrorKind::ValueValidation => {
                let short = short.map(|letter| format!("-{letter}, ")).unwrap_or_default();
                let reason = error.source().map(ToString::to_string).unwrap_or_default();
                if reason == NOT_UTF8 {
                    // Omit the value, which may be a password.
                    format!("invalid argument for \"{short}{name}\" flag: {reason}")
                } else {
                    let value = go::quote(context(ContextKind::InvalidValue).as_bytes());
                    format!("invalid argument {value} for \"{short}{name}\" flag: {reason}")
                }
            }
            kind => kind.to_string(),
        })
    }
}

/// Whether `word` is this flag's `--name` or `-n`.
pub(crate) fn is_spelled(flag: &Arg, word: &OsStr) -> bool {
    match word.as_bytes() {
        [b'-', b'-', name @ ..] => flag.get_long().map(str::as_bytes) == Some(name),
        [b'-', letter] => flag.get_short() == Some(char::from(*letter)),
        _ => false,
    }
}

/// Whether a flag takes the next argument as its value.
pub(crate) fn takes_next(flag: &Arg) -> bool {
    let is_boolean = flag.get_value_parser().type_id() == TypeId::of::<bool>();
    flag.get_action().takes_values() && !flag.is_require_equals_set() && !is_boolean
}

/// Whether `word` is a flag for a secret, even with the wrong dashes.
pub(crate) fn is_secret_flag(word: &OsStr) -> bool {
    let word = word.to_string_lossy();
    let name = word.trim_start_matches(|it: char| !it.is_alphanumeric());
    name != word && SECRET_FLAGS.iter().any(|flag| name.starts_with(flag.trim_start_matches('-')))
}

/// Returns the start of `word` that can be the name of a flag, with its dashes.
fn flag_name(word: &str) -> &str {
    let end = word.find(|it: char| !it.is_ascii_alphanumeric() && it != '-' && it != '_');
    &word[..end.unwrap_or(word.len())]
}

fn missing_value(flag: &str) -> ParseError {
    ParseError::Invalid(match flag.strip_prefix('-') {
        Some(letter) if letter.len() == 1 => {
            format!("flag needs an argument: '{letter}' in {flag}")
        }
        Some(_) | None => format!("flag needs an argument: {flag}"),
    })
}

/// Adapts the commands along `path`, and gives the last one the `shared` flags and positional
/// arguments.
fn prepare(command: Command, path: &[String], shared: &[Arg]) -> Command {
    if let Some((name, rest)) = path.split_first() {
        return command.mut_args(go_syntax).mut_subcommand(name, |it| prepare(it, rest, shared));
    }
    let command = command.args(shared).mut_args(go_syntax);
    let command = command.subcommand_required(false).arg_required_else_help(false);
    if command.get_positionals().next().is_some() {
        return command;
    }
    let positional = Arg::new(POSITIONAL).action(ArgAction::Append).hide(true);
    command.arg(positional.value_parser(value_parser!(OsString)))
}

/// Adapts a flag to the syntax of Go's parser.
fn go_syntax(flag: Arg) -> Arg {
    if flag.is_positional() {
        return flag;
    }
    let has_no_default = flag.get_default_values().iter().all(|it| it.is_empty() || it == "false");
    let flag = flag.hide_default_value(has_no_default);
    let kind = flag.get_value_parser().type_id();
    if kind == TypeId::of::<bool>() {
        // An `Option<bool>` gets no default, so that it shows whether the flag was given.
        let is_switch = has_no_default && !flag.get_action().takes_values();
        let flag = if is_switch { flag.default_value("false") } else { flag };
        let flag = flag.action(ArgAction::Set).num_args(0..=1).require_equals(true);
        return flag.default_missing_value("true").value_name("BOOL").value_parser(go::parse_bool);
    }
    let flag = flag.allow_hyphen_values(true);
    if kind == TypeId::of::<i64>() {
        flag.value_parser(go::parse_int)
    } else if kind == TypeId::of::<u64>() {
        flag.value_parser(|text: &str| go::parse_unsigned(text).map(i64::cast_unsigned))
    } else if kind == TypeId::of::<String>() {
        // This replaces any list of possible values, which is only for completion: the command
        // rejects other values itself, with etcdctl's message and exit code.
        let text = |value: OsString| value.into_string().map_err(|_| NOT_UTF8);
        flag.value_parser(OsStringValueParser::new().try_map(text))
    } else {
        flag
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Args)]
    struct Sample {
        #[arg(long)]
        prefix: bool,
        #[arg(long, default_value_t)]
        rev: i64,
        #[arg(long, default_value = "a")]
        endpoints: Vec<String>,
        #[arg(short, long, default_value = "simple")]
        write_out: String,
        #[arg(short, long)]
        debug: bool,
        #[arg(long, default_value = "true")]
        insecure: bool,
        #[arg(long, default_value = "")]
        key: OsString,
    }

    fn sample(line: &str) -> Result<Parsed<Sample>, ParseError> {
        parse(&line.split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn flags_may_stand_anywhere_and_two_dashes_end_them() {
        let Parsed { flags, args, before_dashes, .. } =
            sample("k --rev 0x10 --prefix -dwjson - --key -- -- --rev").unwrap();
        assert_eq!(args, [&b"k"[..], b"-", b"--rev"]);
        assert_eq!(before_dashes, Some(2));
        assert_eq!((flags.rev, flags.prefix, flags.debug, flags.insecure), (16, true, true, true));
        assert_eq!((flags.write_out.as_str(), flags.key), ("json", "--".into()));
        assert_eq!(flags.endpoints, ["a"]);
    }

    #[test]
    fn the_last_value_takes_precedence_and_may_start_with_a_dash() {
        let flags = sample("--rev 1 --rev -010 -w a -w --prefix --insecure=f").unwrap().flags;
        assert_eq!((flags.rev, flags.write_out.as_str()), (-8, "--prefix"));
        assert_eq!((flags.prefix, flags.insecure), (false, false));
    }

    #[test]
    fn list_flags_accumulate_and_boolean_values_need_an_equals_sign() {
        let parsed = sample("--endpoints b,c --endpoints=d --prefix=false true -d false").unwrap();
        assert_eq!(list(&parsed.flags.endpoints), ["b", "c", "d"]);
        assert_eq!((parsed.flags.prefix, parsed.flags.debug), (false, true));
        assert_eq!(parsed.args, [&b"true"[..], b"false"]);
    }

    #[test]
    fn errors_match_etcdctl() {
        let invalid = "invalid argument \"x\" for \"-d, --debug\" flag: \
                       strconv.ParseBool: parsing \"x\": invalid syntax";
        for (line, expected) in [
            ("--zz", "unknown flag: --zz"),
            ("-dz", "unknown shorthand flag: 'z' in -z"),
            ("-5", "unknown shorthand flag: '5' in -5"),
            ("--rev", "flag needs an argument: --rev"),
            ("-w", "flag needs an argument: 'w' in -w"),
            ("--write-out", "flag needs an argument: --write-out"),
            ("-d=x", invalid),
        ] {
            assert_eq!(sample(line).err(), Some(ParseError::Invalid(expected.to_owned())));
        }
        for line in ["--rev 1 -h", "--help=true"] {
            assert_eq!(sample(line).err(), Some(ParseError::Help));
        }
    }

    #[test]
    fn errors_omit_what_may_be_secret() {
        for (line, expected) in [
            ("--=secret", "bad flag syntax: --"),
            ("-----BEGIN\nsecret", "bad flag syntax: -----BEGIN"),
            ("--pasword=secret", "unknown flag: --pasword"),
            ("--user:root:secret", "unknown flag: --user..."),
            ("--passwordsecret", "unknown flag: --password..."),
            ("--rev --pasword=secret", "flag needs an argument: --rev"),
            ("-psecret", "unknown shorthand flag: 'p' in -p"),
            ("--rev --password=secret", "flag needs an argument: --rev"),
            ("-w --user root:secret", "flag needs an argument: 'w' in -w"),
        ] {
            assert_eq!(sample(line).err(), Some(ParseError::Invalid(expected.to_owned())));
        }
    }

    #[test]
    fn only_keys_and_positional_arguments_accept_invalid_utf8() {
        let message = "invalid argument for \"-w, --write-out\" flag: not valid UTF-8";
        let error = parse::<Sample>(&[b"--write-out=p\xe4ss"]).err();
        assert_eq!(error, Some(ParseError::Invalid(message.to_owned())));
        let parsed = parse::<Sample>(&[&b"--key=\xff="[..], b"\xfe"]).unwrap();
        assert_eq!(parsed.flags.key.as_bytes(), b"\xff=");
        assert_eq!(parsed.args, [b"\xfe"]);
    }

    #[test]
    fn a_list_may_have_blanks_and_quotes() {
        assert_eq!(list(&["a, \"b\",c\r".to_owned()]), ["a", "b", "c"]);
    }
}
