//! Lists the planted bugs of `bugs/`, so that every build knows their names.

#[allow(dead_code, reason = "only `quorate-bugs` applies the edits")]
#[path = "bugs/src/catalog.rs"]
mod catalog;
#[path = "bugs/src/text_file.rs"]
mod text_file;

use std::fmt::Write as _;
use std::path::Path;
use std::{env, fs};

use catalog::{Bug, Catalog};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed=bugs");
    println!("cargo::rustc-check-cfg=cfg(optimized)");
    if env::var("OPT_LEVEL")? != "0" {
        println!("cargo::rustc-cfg=optimized");
    }
    let invariants = fs::read_to_string("src/base/violation.rs")?;
    let mut entries = String::new();
    for bug in Catalog::read(Path::new(".."))?.bugs {
        let Bug { name, about, origin, file, breaks, seed, needs_locks, needs_worlds, is_mistake } =
            bug;
        if let Some(unknown) = breaks.iter().find(|it| !invariants.contains(&format!(" {it} = "))) {
            let list = "sim/src/base/violation.rs";
            return Err(format!("{file}: bug {name}: {list} has no invariant {unknown}").into());
        }
        let breaks: Vec<String> = breaks.iter().map(|it| format!("Invariant::{it}")).collect();
        writeln!(
            entries,
            "Entry {{ name: {name:?}, about: {about:?}, origin: {origin:?}, file: {file:?}, \
             breaks: &[{}], \
             seed: {seed:?}, needs_locks: {needs_locks}, needs_worlds: {needs_worlds}, \
             is_mistake: {is_mistake} }},",
            breaks.join(", ")
        )?;
    }
    fs::write(Path::new(&env::var("OUT_DIR")?).join("bugs.rs"), format!("&[\n{entries}]"))?;
    Ok(())
}
