//! The fuzzing loop, and minimization of failing inputs.

use std::any::Any;
use std::panic::{self, AssertUnwindSafe};
use std::time::{Duration, Instant};

use super::Fuzz;
use super::files::{Files, Running, cpu_time};
use super::mutate::{Random, mutate};
use crate::{Reached, is_counting, memory};

/// The memory allowed regardless of input size.
const BASE_MEMORY_LIMIT: usize = 4 << 20;
const MAX_MINIMIZE_ATTEMPTS: usize = 3000;

pub(crate) struct Search<'a, Read> {
    fuzz: &'a Fuzz,
    read: &'a Read,
    files: Option<(Files, Running)>,
    corpus: Vec<Vec<u8>>,
    reached: Reached,
    random: Random,
    count: u64,
}

impl<'a, Read: Fn(&[u8])> Search<'a, Read> {
    /// Creates a search that saves its corpus in `files`, if given.
    pub(crate) fn new(fuzz: &'a Fuzz, read: &'a Read, files: Option<Files>) -> Self {
        let files = files.map(|files| {
            let running = files.running();
            (files, running)
        });
        let (reached, random) = (Reached::default(), Random(1));
        Self { fuzz, read, files, corpus: Vec::new(), reached, random, count: 0 }
    }

    /// Runs the seeds, and then this many mutated inputs.
    pub(crate) fn run_iterations(mut self, inputs: usize) {
        self.begin();
        for _ in 0..inputs {
            self.try_next();
        }
    }

    /// Fuzzes for `seconds` of CPU time.
    pub(crate) fn run(mut self, seconds: u64) {
        assert!(is_counting(), "this build counts nothing: use make fuzz");
        let start = Instant::now();
        self.begin();
        while !self.count.is_multiple_of(256) || cpu_time(start) < Duration::from_secs(seconds) {
            self.try_next();
        }
        println!(
            "{}: {} inputs read, {} kept, {} places reached",
            self.fuzz.name,
            self.count,
            self.corpus.len(),
            self.reached.len()
        );
        if let Some((files, _)) = &self.files {
            files.take_running_input();
        }
    }

    fn begin(&mut self) {
        let earlier = self.files.iter().flat_map(|(files, _)| files.corpus());
        let seeds: Vec<Vec<u8>> = self.fuzz.seeds.iter().cloned().chain(earlier).collect();
        drop(Reached::during(|| ())); // Discard the coverage from building the seeds.
        for seed in [Vec::new()].into_iter().chain(seeds) {
            self.try_one(&seed);
            self.corpus.push(seed);
        }
    }

    fn try_next(&mut self) {
        // Half of the time, mutate one of the newest inputs.
        let newest = self.corpus.len().min(20);
        let from = [0, self.corpus.len() - newest][self.random.below(2)];
        let at = from + self.random.below(self.corpus.len() - from);
        let mut input = self.corpus[at].clone();
        let other = self.random.below(self.corpus.len());
        mutate(&mut input, &self.corpus[other], &self.fuzz.words, &mut self.random);
        if self.try_one(&input) {
            if let Some((files, _)) = &self.files {
                files.add_to_corpus(&input);
            }
            self.corpus.push(input);
        }
    }

    /// Runs an input, and returns whether it added coverage.
    fn try_one(&mut self, input: &[u8]) -> bool {
        self.count += 1;
        if let Some((_, running)) = &self.files {
            running.set(input);
        }
        if let Some(failure) = self.failure_of(input) {
            self.fail(input, &failure);
        }
        self.reached.take_up() > 0
    }

    /// Runs an input, and describes its failure, if any.
    fn failure_of(&self, input: &[u8]) -> Option<String> {
        let read = || panic::catch_unwind(AssertUnwindSafe(|| (self.read)(input)));
        let (used, result) = memory::measure_peak(read);
        let limit = BASE_MEMORY_LIMIT + self.fuzz.memory * input.len();
        match result {
            Err(panic) => Some(format!("panic: {}", message(panic.as_ref()))),
            Ok(()) if used > limit => {
                Some(format!("{used} bytes of memory are in use for {} of input", input.len()))
            }
            Ok(()) => None,
        }
    }

    /// Saves a failing input and panics.
    fn fail(&mut self, input: &[u8], failure: &str) -> ! {
        let Some((files, _)) = &self.files else {
            let files = Files::of(self.fuzz.name);
            panic!("{}", files.report(input, failure));
        };
        let shorter = self.minimize(input, failure);
        let report = files.report(&shorter, failure);
        files.take_running_input();
        panic!("{report}")
    }

    /// Removes bytes from an input while it still fails in the same way.
    fn minimize(&self, input: &[u8], failure: &str) -> Vec<u8> {
        let kind =
            |failure: &str| failure.chars().filter(|it| !it.is_ascii_digit()).take(40).collect();
        let expected: String = kind(failure);
        let hook = panic::take_hook();
        panic::set_hook(Box::new(|_| {}));
        let (mut shortest, mut size, mut tries) = (input.to_vec(), input.len() / 2, 0);
        while size > 0 && tries < MAX_MINIMIZE_ATTEMPTS {
            let mut at = 0;
            while at < shortest.len() && tries < MAX_MINIMIZE_ATTEMPTS {
                let mut shorter = shortest.clone();
                shorter.drain(at..shorter.len().min(at + size));
                tries += 1;
                match self.failure_of(&shorter) {
                    Some(failure) if kind(&failure) == expected => shortest = shorter,
                    Some(_) | None => at += size,
                }
            }
            size /= 2;
        }
        panic::set_hook(hook);
        shortest
    }
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("of no text")
}
