//! Each module of the simulator uses only those above it.

use std::fs;
use std::path::{Path, PathBuf};

const LAYERS: [&str; 11] = [
    "base",
    "plan",
    "env",
    "cluster",
    "workloads",
    "faults",
    "invariants",
    "run",
    "search",
    "report",
    "cli",
];

pub(crate) fn files(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries.flat_map(|entry| files(entry.unwrap().path())).collect(),
        Err(_) => vec![path],
    }
}

#[test]
fn no_module_uses_one_below_it() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut imports = 0;
    for file in files(root.clone()).iter().filter(|it| it.extension() == Some("rs".as_ref())) {
        let top = file.strip_prefix(&root).unwrap().iter().next().unwrap().to_str().unwrap();
        // These are in the binary, or only declare modules.
        if ["lib.rs", "main.rs", "cli"].contains(&top) {
            continue;
        }
        let layer = LAYERS.iter().position(|layer| *layer == top).expect(top);
        let source = fs::read_to_string(file).unwrap();
        let code = source.lines().filter_map(|line| line.split("//").next());
        for line in code {
            for path in line.split("crate::").skip(1) {
                let used = path.split(|it: char| !it.is_alphanumeric()).next().unwrap();
                assert!(used == "switch" || LAYERS[..=layer].contains(&used), "{file:?}: {line}");
                imports += 1;
            }
        }
    }
    assert!(imports > 500);
}
