//! `watch`: prints changes as they happen, and optionally runs a command for each.
//!
//! ```text
//! watch key [end] [-- program args]         one watcher, until the server ends it
//! watch -i   <  "watch key ...", "progress" any number of them, until there are no more lines
//! ```
//!
//! The key may also come from `ETCDCTL_WATCH_KEY`.

use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::process::{Command, Stdio};

use bytes::Bytes;
use clap::Args;
use quorate_client::client::{self, Client};
use quorate_client::failure::{Exit, Failure};
use quorate_client::watchers::{WatchUpdate, Watchers};
use quorate_common::{go, to_stderr};
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use quorate_core::api::mvccpb::Event;
use tokio::sync::mpsc::{Receiver, channel};

use super::flags::{self, ParseError, Parsed};
use super::print::Printer;
use super::settings::Settings;
use super::{kv, line, program};

/// The flags of `watch`.
#[derive(Args)]
pub(crate) struct Flags {
    /// Read watch commands from stdin, one per line
    #[arg(short, long)]
    interactive: bool,
    /// Match all keys with the given prefix
    #[arg(long)]
    prefix: bool,
    /// Include the previous key-value pair in each event
    #[arg(long)]
    prev_kv: bool,
    /// Request periodic progress notifications from the server
    #[arg(long)]
    progress_notify: bool,
    /// Revision to start watching from
    #[arg(long, default_value_t)]
    rev: i64,
}

/// Messages for the two cancellation reasons that the server does not send as text.
pub(crate) const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
const FUTURE: &str = "etcdserver: mvcc: required revision is a future revision";

/// `watch`
pub(crate) async fn watch(
    flags: &Flags,
    args: &[Vec<u8>],
    before_dashes: Option<usize>,
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    let variables = Variables::read()?;
    let client = Client::with_given_timeout(settings)?;
    client.log_in().await?;
    let watchers = Watchers::new(client);
    let mut session = Session { variables, watchers, programs: Vec::new(), printer };
    if flags.interactive {
        return session.execute_lines(typed_lines()).await;
    }
    let arguments = Arguments::new(args, before_dashes, &session.variables)?;
    session.start(arguments.request(flags).map_err(invalid_argument)?, arguments.program);
    loop {
        let update = session.watchers.next().await;
        if session.show(update).await? {
            return Err(Failure::new(Exit::Interrupted, "watch is canceled by the server"));
        }
    }
}

/// The key and the end of the range, from the environment.
struct Variables {
    key: Vec<u8>,
    end: Vec<u8>,
}

impl Variables {
    fn read() -> Result<Self, Failure> {
        let read = |name| std::env::var_os(name).unwrap_or_default().into_vec();
        let (key, end) = (read("ETCDCTL_WATCH_KEY"), read("ETCDCTL_WATCH_RANGE_END"));
        if key.is_empty() && !end.is_empty() {
            let end = go::quote(&end);
            let text = format!("ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={end}");
            return Err(invalid_argument(&text));
        }
        Ok(Self { key, end })
    }
}

/// The keys to watch, and the command to run for each event.
struct Arguments {
    keys: Vec<Vec<u8>>,
    program: Vec<OsString>,
}

impl Arguments {
    fn new(
        args: &[Vec<u8>],
        before_dashes: Option<usize>,
        variables: &Variables,
    ) -> Result<Self, Failure> {
        let (keys, program) = match before_dashes {
            Some(index) => args.split_at(index),
            None => (args, [].as_slice()),
        };
        if before_dashes.is_some() && program.is_empty() {
            return Err(invalid_argument(
                "bad number of arguments (found separator --, but no commands)",
            ));
        }
        let mut keys = keys.to_vec();
        if !variables.key.is_empty() {
            if !keys.is_empty() {
                return Err(invalid_argument(
                    "bad number of arguments (found conflicting environment key)",
                ));
            }
            keys.push(variables.key.clone());
            keys.extend(Some(variables.end.clone()).filter(|end| !end.is_empty()));
        } else if keys.is_empty() && program.is_empty() {
            return Err(invalid_argument("bad number of arguments"));
        }
        let program = program.iter().cloned().map(OsString::from_vec).collect();
        Ok(Self { keys, program })
    }

    /// Builds the watch request. As in etcdctl, the range end is ignored if more arguments follow
    /// it.
    fn request(&self, flags: &Flags) -> Result<WatchCreateRequest, &'static str> {
        let prefix = flags.prefix;
        let (key, range_end) = match self.keys.as_slice() {
            [] => return Err("bad number of arguments"),
            [_, _] if prefix => return Err("`range_end` and `--prefix` are mutually exclusive"),
            [key, ..] if prefix => kv::prefix(key),
            [key, end] => (Bytes::copy_from_slice(key), Bytes::copy_from_slice(end)),
            [key, ..] => (Bytes::copy_from_slice(key), Bytes::new()),
        };
        Ok(WatchCreateRequest {
            key,
            range_end,
            start_revision: flags.rev,
            progress_notify: flags.progress_notify,
            prev_kv: flags.prev_kv,
            ..WatchCreateRequest::default()
        })
    }
}

/// The watchers of one invocation, and the handling of their responses.
struct Session<'a, W> {
    variables: Variables,
    watchers: Watchers,
    /// The command of each watcher, or an empty list.
    programs: Vec<Vec<OsString>>,
    printer: &'a mut Printer<W>,
}

impl<W: Write> Session<'_, W> {
    fn start(&mut self, request: WatchCreateRequest, program: Vec<OsString>) {
        self.watchers.add(request);
        self.programs.push(program);
    }

    async fn execute_lines(
        &mut self,
        mut lines: Receiver<Result<Vec<u8>, String>>,
    ) -> Result<(), Failure> {
        loop {
            tokio::select! {
                line = lines.recv() => match line {
                    Some(Ok(line)) => self.execute(&line)?,
                    Some(Err(error)) => {
                        let text = format!("error reading watch request line: {error}");
                        return Err(Failure::new(Exit::Input, text));
                    }
                    None => unreachable!("the reader sends an error before it exits"),
                },
                update = self.watchers.next() => drop(self.show(update).await?),
            }
        }
    }

    /// Executes an interactive line. An unknown command is reported and ignored, but invalid
    /// arguments are fatal.
    fn execute(&mut self, line: &[u8]) -> Result<(), Failure> {
        let shown = String::from_utf8_lossy(line);
        let words = line::words(line)?;
        let (command, args) = match words.split_first() {
            Some((command, args)) => (command.as_slice(), args),
            None => {
                to_stderr!("Invalid command: {shown} (watch and progress supported)");
                return Ok(());
            }
        };
        match command {
            b"watch" if args.is_empty() && self.variables.key.is_empty() => {
                to_stderr!("Invalid command {shown} (command type or key is not provided)");
            }
            b"watch" => {
                if let Err(error) = self.execute_watch(args)? {
                    to_stderr!("Invalid command {shown} ({error})");
                }
            }
            b"progress" => self.watchers.ask_progress(),
            _ => to_stderr!("Invalid command {shown} (only support watch)"),
        }
        Ok(())
    }

    fn execute_watch(&mut self, args: &[Vec<u8>]) -> Result<Result<(), &'static str>, Failure> {
        let Parsed { flags, args, before_dashes, .. } =
            flags::parse(args).map_err(|error| match error {
                ParseError::Help => invalid_argument("pflag: help requested"),
                ParseError::Invalid(text) => invalid_argument(&text),
            })?;
        let arguments = Arguments::new(&args, before_dashes, &self.variables)?;
        Ok(arguments.request(&flags).map(|request| self.start(request, arguments.program)))
    }

    /// Prints a response, and runs the command for each event. Returns whether the watcher was
    /// canceled.
    async fn show(&mut self, update: WatchUpdate) -> Result<bool, Failure> {
        let WatchUpdate { watcher, answer: response } = update;
        if response.canceled {
            to_stderr!("watch was canceled ({})", reason(&response));
        }
        self.printer.watch(&response)?;
        let program = &self.programs[watcher];
        if let Some((name, args)) = program.split_first() {
            let revision = client::revision(response.header);
            for event in &response.events {
                let command = command(name, args, revision, event);
                run(command, program).await?;
            }
        }
        Ok(response.canceled)
    }
}

/// Returns the reason that a watch was canceled.
pub(crate) fn reason(response: &WatchResponse) -> &str {
    if response.compact_revision != 0 {
        COMPACTED
    } else if response.cancel_reason.is_empty() {
        FUTURE
    } else {
        &response.cancel_reason
    }
}

fn command(name: &OsStr, args: &[OsString], revision: i64, event: &Event) -> Command {
    let kv = event.kv.clone().unwrap_or_default();
    let quoted = |bytes: &[u8]| go::quote(bytes);
    let mut command = Command::new(name);
    command
        .args(args)
        .stdin(Stdio::null())
        .env("ETCD_WATCH_REVISION", revision.to_string())
        .env("ETCD_WATCH_EVENT_TYPE", quoted(event.r#type().as_str_name().as_bytes()))
        .env("ETCD_WATCH_KEY", quoted(&kv.key))
        .env("ETCD_WATCH_VALUE", quoted(&kv.value));
    command
}

/// Runs a command to completion. Its failure stops the watch.
async fn run(command: Command, words: &[OsString]) -> Result<(), Failure> {
    let Err(program::Failed { reason, .. }) = program::run(command).await else { return Ok(()) };
    let words: Vec<_> = words.iter().map(|word| go::quote(word.as_bytes())).collect();
    to_stderr!("command [{}] error ({reason})", words.join(" "));
    Err(Failure::silent(Exit::Error))
}

/// Streams the lines of stdin. The last item is always an error, such as EOF.
fn typed_lines() -> Receiver<Result<Vec<u8>, String>> {
    let (lines, typed) = channel(1);
    // A read from a terminal cannot be cancelled, so it has a thread of its own that is not joined.
    std::thread::spawn(move || {
        loop {
            let line = line::read(&mut std::io::stdin().lock());
            let is_last = line.is_err();
            if lines.blocking_send(line).is_err() || is_last {
                break;
            }
        }
    });
    typed
}

fn invalid_argument(text: &str) -> Failure {
    Failure::new(Exit::Arguments, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(args: &[&str], key: &str, end: &str) -> Result<(String, Vec<OsString>), String> {
        let variables = Variables { key: key.into(), end: end.into() };
        let Parsed { flags, args, before_dashes, .. } = flags::parse(args).unwrap();
        let arguments =
            Arguments::new(&args, before_dashes, &variables).map_err(|failure| failure.text)?;
        let request = arguments.request(&flags)?;
        Ok((format!("{:?} {:?}", request.key, request.range_end), arguments.program))
    }

    /// Arguments, the key and the end in the environment, the range, the program.
    type Case<'a> = (&'a [&'a str], &'a str, &'a str, &'a str, &'a [&'a str]);

    #[test]
    fn parses_key_range_end_and_command() {
        let good: [Case<'_>; 8] = [
            (&["k"], "", "", "b\"k\" b\"\"", &[]),
            (&["a", "c", "--", "p", "--rev"], "", "", "b\"a\" b\"c\"", &["p", "--rev"]),
            (&["a", "c", "x"], "", "", "b\"a\" b\"\"", &[]),
            (&["ab", "--prefix"], "", "", "b\"ab\" b\"ac\"", &[]),
            (&["", "--prefix"], "", "", "b\"\\0\" b\"\\0\"", &[]),
            (&[], "a", "c", "b\"a\" b\"c\"", &[]),
            (&["--", "p"], "a", "", "b\"a\" b\"\"", &["p"]),
            (&["--prefix"], "a", "", "b\"a\" b\"b\"", &[]),
        ];
        for (args, key, end, expected, program) in good {
            let program = program.iter().map(OsString::from).collect();
            assert_eq!(arguments(args, key, end), Ok((expected.to_owned(), program)), "{args:?}");
        }
        let bad: [(&[&str], &str, &str); 5] = [
            (&[], "", "bad number of arguments"),
            (&["--", "p"], "", "bad number of arguments"),
            (&["k", "--"], "", "bad number of arguments (found separator --, but no commands)"),
            (&["k"], "a", "bad number of arguments (found conflicting environment key)"),
            (&["a", "c", "--prefix"], "", "`range_end` and `--prefix` are mutually exclusive"),
        ];
        for (args, key, text) in bad {
            assert_eq!(arguments(args, key, ""), Err(text.to_owned()), "{args:?}");
        }
    }
}
