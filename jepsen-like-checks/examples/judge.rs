//! Checks a history file: `cargo run -p quorate-checks --example judge -- [--wgl] FILE`.
//!
//! Prints what was checked, or explains the violation. `--wgl` runs only the WGL linearizability
//! search. The exit code is 0 for a valid history, 1 for a violation, and 2 if the check was
//! inconclusive or the history could not be read. A closed stdout does not change it.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Write};
use std::process::ExitCode;

use quorate_checks::check;
use quorate_checks::explain::explain;
use quorate_checks::history::History;
use quorate_checks::lease::Bounds;
use quorate_checks::linearizable::{Budget, Verdict, wgl};

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (search, file) = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [file] if file != "--wgl" => (false, file),
        ["--wgl", file] | [file, "--wgl"] => (true, file),
        _ => return fail("usage: judge [--wgl] FILE"),
    };
    let read = File::open(file).map_err(|error| error.to_string());
    let read = read
        .and_then(|input| History::read(BufReader::new(input)).map_err(|error| error.to_string()));
    let history = match read {
        Ok(history) => history,
        Err(error) => return fail(&format!("{file}: {error}")),
    };
    if search {
        let verdict = wgl::check(&history, Budget::default());
        return print_result(format_args!("{verdict}\n"), exit_code(&verdict));
    }
    match check(&history, Bounds::default()) {
        Ok(report) => print_result(format_args!("{report}\n"), exit_code(&report.order)),
        Err(violation) => print_result(explain(&history, &violation), ExitCode::from(1)),
    }
}

fn exit_code(verdict: &Verdict) -> ExitCode {
    match verdict {
        Verdict::Linearizable(_) => ExitCode::SUCCESS,
        Verdict::Illegal(_) => ExitCode::from(1),
        Verdict::Unknown(_) => ExitCode::from(2),
    }
}

/// Prints `text` and returns `code`. A broken pipe, as with `| head`, is not an error.
fn print_result(text: impl Display, code: ExitCode) -> ExitCode {
    let mut out = io::stdout().lock();
    match write!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => fail(&error.to_string()),
        Ok(()) | Err(_) => code,
    }
}

fn fail(reason: &str) -> ExitCode {
    eprintln!("{reason}");
    ExitCode::from(2)
}
