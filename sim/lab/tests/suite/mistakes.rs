//! The lab finds each mistake in `solutions/mistakes.txt`.

use std::{env, fs};

use crate::support::{SOLUTION, Student, edit, has_python, source};

const CATALOG: &str = include_str!("../../solutions/mistakes.txt");

pub(crate) struct Mistake {
    text: &'static str,
    pub name: &'static str,
}

impl Mistake {
    fn all() -> impl Iterator<Item = Self> {
        let blocks = CATALOG.split("\nmistake ").skip(1);
        blocks.map(|text| Self { text, name: text.lines().next().unwrap() })
    }

    pub(crate) fn named(name: &str) -> Self {
        Self::all().find(|it| it.name == name).unwrap()
    }

    fn field(&self, name: &str) -> &'static str {
        self.text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap()
    }

    /// Returns the options that select its stage and its recorded seed.
    pub(crate) fn options(&self) -> String {
        let (seed, _) = self.field("finds").split_once(' ').unwrap();
        format!("--stage {} --seed {seed}", self.field("stage"))
    }

    pub(crate) fn plant(&self) -> String {
        let lines = Vec::from_iter(self.text.lines().filter(|it| it.starts_with(['-', '+'])));
        let runs = lines.chunk_by(|one, next| one[..1] == next[..1]);
        let texts = runs.map(|run| Vec::from_iter(run.iter().map(|line| &line[2..])).join("\n"));
        let texts = Vec::from_iter(texts);
        texts.chunks(2).fold(SOLUTION.to_owned(), |text, pair| edit(&text, &pair[0], &pair[1]))
    }

    /// Returns the seed and the property that a student would be shown.
    fn find(&self, options: &str) -> Option<String> {
        let output = Student::new(&self.plant()).grade(&format!("{options} --no-shrink"));
        assert!(
            self.name.starts_with("figure-8") || !output.text.contains("Figure 8"),
            "{}",
            output.text
        );
        let line = |prefix| output.text.lines().find_map(|line| line.strip_prefix(prefix));
        let (property, _) = line("Violated: ").or(line("Broken rule: "))?.split_once(" (")?;
        let seed = line("Replay: ")?.split_once("--seed ")?.1.split(' ').next()?;
        Some(format!("{seed} {property}"))
    }
}

/// Searches the default seeds for the mistakes whose name contains `filter`, and whose seed is outdated.
fn record(filter: &str) {
    let mut catalog = CATALOG.to_owned();
    let mut missed = Vec::new();
    for mistake in Mistake::all().filter(|it| it.name.contains(filter)) {
        if mistake.find(&mistake.options()).as_deref() == Some(mistake.field("finds")) {
            continue;
        }
        match mistake.find(&format!("--stage {}", mistake.field("stage"))) {
            Some(found) => {
                let old = format!("\nfinds {}\n", mistake.field("finds"));
                let text = edit(mistake.text, &old, &format!("\nfinds {found}\n"));
                catalog = edit(&catalog, mistake.text, &text);
            }
            None => missed.push(mistake.name),
        }
    }
    fs::write(source("solutions/mistakes.txt"), catalog).unwrap();
    assert!(missed.is_empty(), "the default seeds miss {missed:?}");
}

#[test]
fn each_mistake_fails_with_its_recorded_seed() {
    if !has_python() {
        return;
    } else if let Ok(filter) = env::var("LAB_RECORD") {
        return record(&filter);
    }
    assert!(Mistake::all().count() >= 25);
    for mistake in Mistake::all() {
        let (name, recorded) = (mistake.name, mistake.field("finds"));
        let seed: u64 = recorded.split(' ').next().unwrap().parse().unwrap();
        assert!((1..101).contains(&seed), "{name} needs a default seed");
        assert_eq!(mistake.find(&mistake.options()).as_deref(), Some(recorded), "{name}");
    }
}
