//! Fuzzing: on any input, a parser must terminate, must not panic, and must use memory proportional
//! to the input's size.
//!
//! ```text
//!   corpus --mutate--> input --run--> new coverage: add it to the corpus
//!                                 \-> panic, excess memory or hang: report it
//! ```
//! A target is a test with a closure that takes bytes. The closure asserts any further properties,
//! such as round-tripping.
//!
//! | Variable | Effect |
//! |---|---|
//! | none | Run a fixed, deterministic set of inputs |
//! | `FUZZ_SECONDS` | Fuzz each target in its own process, for this much CPU time |
//! | `FUZZ_TARGET` | Run only the target with this name |
//! | `FUZZ_INPUT` | Run this file once |
//!
//! `make fuzz` sets these and builds with coverage instrumentation. Without it, mutation is
//! unguided and serves only as a regression test.

mod files;
mod mutate;
mod process;
mod search;

use std::env;
use std::path::PathBuf;

use self::files::Files;
use self::search::Search;

/// The default number of inputs under `cargo test`.
const DEFAULT_ITERATIONS: usize = 10_000;

/// The configuration of a fuzz target.
#[derive(Debug)]
pub struct Fuzz {
    name: &'static str,
    seeds: Vec<Vec<u8>>,
    words: Vec<Vec<u8>>,
    memory: usize,
    iterations: usize,
}

/// The mode that the environment variables select.
enum Task {
    Skip,
    /// Run a fixed number of inputs.
    Smoke,
    /// Run the input in this file.
    Replay(PathBuf),
    /// Fuzz in a child process.
    Spawn,
    /// Fuzz for this many seconds, as that child.
    Search(u64),
}

impl Fuzz {
    /// Creates a target. The name must be unique in the repository.
    #[must_use]
    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            seeds: Vec::new(),
            words: Vec::new(),
            memory: 100,
            iterations: DEFAULT_ITERATIONS,
        }
    }

    /// Adds initial inputs, ideally one of every kind that the parser accepts.
    #[must_use]
    pub fn seeds<Seed: Into<Vec<u8>>>(mut self, seeds: impl IntoIterator<Item = Seed>) -> Self {
        self.seeds.extend(seeds.into_iter().map(Into::into));
        self
    }

    /// Adds dictionary tokens that random mutation is unlikely to produce.
    #[must_use]
    pub fn words<'a>(mut self, words: impl IntoIterator<Item = &'a str>) -> Self {
        self.words.extend(words.into_iter().map(|word| word.as_bytes().to_vec()));
        self
    }

    /// Sets the memory allowed per input byte, on top of 4 MiB. The default is 100 bytes.
    #[must_use]
    pub fn memory(mut self, bytes: usize) -> Self {
        self.memory = bytes;
        self
    }

    /// Sets the number of inputs under `cargo test`. Use fewer for slow parsers.
    #[must_use]
    pub fn tried(mut self, inputs: usize) -> Self {
        self.iterations = inputs;
        self
    }

    /// Calls `read` with each input, and panics on the first failure.
    pub fn run(self, read: impl Fn(&[u8])) {
        let files = Files::of(self.name);
        match self.task() {
            Task::Skip => {}
            Task::Replay(file) => {
                read(&files::read(&file));
                println!("{}: nothing is wrong with {}", self.name, file.display());
            }
            Task::Spawn => process::search(self.name, &files),
            Task::Smoke => Search::new(&self, &read, None).run_iterations(self.iterations),
            Task::Search(seconds) => Search::new(&self, &read, Some(files)).run(seconds),
        }
    }

    fn task(&self) -> Task {
        let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
        if variable("FUZZ_TARGET").is_some_and(|target| target != self.name) {
            return Task::Skip;
        }
        if let Some(file) = variable("FUZZ_INPUT") {
            return Task::Replay(file.into());
        }
        let Some(seconds) = variable("FUZZ_SECONDS") else { return Task::Smoke };
        match variable(process::CHILD) {
            Some(_) => Task::Search(seconds.parse().expect("FUZZ_SECONDS is a number")),
            None => Task::Spawn,
        }
    }
}
