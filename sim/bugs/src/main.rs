//! Applies the planted bugs to a copy of the source, and grades the Raft exercises.
//!
//! `sim/bugs/README.md` describes the bug files and the commands.

mod catalog;
mod exercise;
mod grader;
mod patch;
#[cfg(test)]
mod tests;
mod text_file;
mod tokens;
mod workspace;

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::ExitCode;

use crate::catalog::Catalog;
use crate::exercise::Exercise;
use crate::grader::Grader;
use crate::workspace::{Variant, read_tree};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The crates that edits can change, and their directories. Each depends on the previous one.
const CRATES: &[(&str, &str)] = &[("raft", "core/raft"), ("core", "core"), ("sim", "sim")];

const USAGE: &str = "Usage, from the workspace root:
  quorate-bugs check              Check that every bug has an edit and that every edit applies
  quorate-bugs cargo ARGS...      Run cargo on a copy of the source that contains all bugs
  quorate-bugs exercise N DIR     Start exercise N in DIR/N, or grade the solution there;
                                  further arguments go to `cargo build`
  quorate-bugs grade N SIMULATOR  Run the plans of exercise N with an existing simulator";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match run(&args.iter().map(String::as_str).collect::<Vec<_>>()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}

/// Returns false for a failing grade.
fn run(args: &[&str]) -> Result<bool> {
    match args {
        ["check"] => {
            let catalog = Catalog::read(Path::new("."))?;
            plant(&catalog)?;
            catalog.check_complete()?;
            Exercise::all().try_for_each(|exercise| exercise.template().map(drop))?;
            println!("all {} edits in sim/bugs apply", catalog.edits.len());
        }
        ["cargo", subcommand, args @ ..] => return exec_cargo(subcommand, args),
        ["exercise", number, work, cargo_args @ ..] => {
            return Exercise::find(number)?.run(Path::new(work), cargo_args);
        }
        ["grade", number, simulator] => {
            let exercise = Exercise::find(number)?;
            return Grader::new(simulator.into(), &exercise)?.grade();
        }
        ["-h" | "--help"] => println!("{USAGE}"),
        _ => return Err(format!("invalid arguments\n{USAGE}").into()),
    }
    Ok(true)
}

/// Replaces this process with cargo, which runs on the planted copy. Returns only on failure.
fn exec_cargo(subcommand: &str, args: &[&str]) -> Result<bool> {
    let variant = plant(&Catalog::read(Path::new("."))?)?;
    let error = variant.cargo(subcommand)?.args(args).exec();
    Err(format!("cannot run cargo: {error}").into())
}

/// The workspace with all edits applied, a `switch` module in each crate, and `cfg(planted)` set.
fn plant(catalog: &Catalog) -> Result<Variant> {
    let mut variant = Variant::new("planted")?;
    for (name, directory) in CRATES {
        variant.fork(name, directory)?;
        variant.files.extend(read_tree(&Path::new(directory).join("src"))?);
    }
    patch::apply(&catalog.edits, &mut variant.files)?;

    let bugs: Vec<_> = catalog.bugs.iter().map(|bug| &bug.name).collect();
    let bugs = format!("pub const BUGS: &[&str] = &{bugs:#?};");
    let mut switch = format!("pub mod switch {{\n{}{bugs}\n}}\n", include_str!("../switch.rs"));
    for (name, directory) in CRATES {
        let root = variant.file(&format!("{directory}/src/lib.rs"))?;
        *root = format!("#![allow(warnings)] {root}{switch}");
        switch = format!("pub use quorate_{name}::switch;\n");
    }
    // Unlike RUSTFLAGS, a build script sets the flag without rebuilding the dependencies.
    let set_cfg = r#"println!("cargo::rustc-cfg=planted\ncargo::rerun-if-changed=build.rs");"#;
    for script in ["core/build.rs", "sim/build.rs"] {
        variant.replace(script, "Ok(())", &format!("{set_cfg} Ok(())"))?;
    }
    Ok(variant)
}

/// Fails with all of these errors, if there are any.
fn report(errors: &[String]) -> Result<()> {
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\nerror: ").into()) }
}
