//! `quorate-check`: checks a history file, and explains a violation as text and as a page.

mod unchecked;

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use quorate_checks::check;
use quorate_checks::explain::{Violation, explain, page};
use quorate_checks::history::History;
use quorate_checks::lease::Bounds;
use quorate_checks::linearizable::{Budget, Verdict, wgl};

const VIOLATION: u8 = 1;
const UNDECIDED: u8 = 2;

/// Decide whether a correct etcd-compatible store could have produced a recorded history.
///
/// Exits with 0 if the history is valid, with 1 on a violation, and with 2 if the check is
/// undecided or the history cannot be read.
#[derive(Parser)]
#[command(version, arg_required_else_help = true)]
struct Args {
    /// The history, as JSON lines.
    history: PathBuf,
    /// Draw a violation in this file (default: the history's name, followed by .html).
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Run only the Wing-Gong-Lowe linearizability search.
    #[arg(long)]
    wgl: bool,
}

fn main() -> ExitCode {
    ExitCode::from(run(&Args::parse()).unwrap_or_else(|reason| {
        eprintln!("error: {reason}");
        UNDECIDED
    }))
}

/// Returns the exit code.
fn run(args: &Args) -> Result<u8, String> {
    let page_file = args.html.clone().unwrap_or_else(|| args.history.with_added_extension("html"));
    if is_same_file(&page_file, &args.history) {
        return Err(format!("{}: the page would replace the history", page_file.display()));
    }
    let in_file = |error: &dyn Display| format!("{}: {error}", args.history.display());
    let file = File::open(&args.history).map_err(|error| in_file(&error))?;
    let history = History::read(BufReader::new(file)).map_err(|error| in_file(&error))?;
    let result = if args.wgl {
        let verdict = wgl::check(&history, Budget::default());
        Ok((verdict.to_string(), unchecked::after_wgl(&history), verdict))
    } else {
        check(&history, Bounds::default()).map(|report| {
            (report.to_string(), unchecked::after_all(&history, &report), report.order)
        })
    };
    let violation = match result {
        Ok((report, unchecked, Verdict::Linearizable(_))) => {
            print(&report)?;
            return unchecked.iter().try_for_each(|line| print(line)).map(|()| 0);
        }
        Ok((report, _, Verdict::Unknown(_))) => return print(&report).map(|()| UNDECIDED),
        Ok((report, _, Verdict::Illegal(fault))) => {
            print(&format!("{report}\n"))?;
            Violation::Order(fault)
        }
        Err(violation) => violation,
    };
    let explanation = explain(&history, &violation);
    print(&explanation)?;
    let origin = format!("quorate-check {}", args.history.display());
    match fs::write(&page_file, page(&history, &explanation, &origin)) {
        Ok(()) => print(&format!("page: {}", page_file.display()))?,
        // The verdict stands, even in a directory that is read-only.
        Err(error) => {
            eprintln!("warning: {}: {error}; choose a file with --html", page_file.display());
        }
    }
    Ok(VIOLATION)
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

/// Prints a line. A broken pipe, as with `| head`, is not an error.
fn print(text: &dyn Display) -> Result<(), String> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.to_string()),
        Ok(()) | Err(_) => Ok(()),
    }
}
