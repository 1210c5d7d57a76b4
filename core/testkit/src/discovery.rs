//! Cluster discovery through a registry, with lost requests and responses.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::discovery::{Answer, Entry, Input, Output, Question, Refusal, Registration};
use quorate_core::random::Random;
use quorate_core::types::Ticks;

const PATIENCE: Ticks = Ticks(500);

/// A model of etcd's discovery service.
#[derive(Default)]
pub struct Registry {
    size: Option<String>,
    pub entries: Vec<Entry>,
    revision: u64,
}

impl Registry {
    pub fn of(size: &str) -> Self {
        Self { size: Some(size.to_owned()), ..Self::default() }
    }

    pub fn add(&mut self, entry: Entry) {
        self.revision += 1;
        if !self.entries.iter().any(|other| other.id == entry.id) {
            self.entries.push(Entry { created: self.revision, ..entry });
        }
    }

    /// Handles a request. Returns `None` for a watch that has no change to report yet.
    pub fn answer(&mut self, question: Question) -> Option<Answer> {
        Some(match question {
            Question::Size => Answer::Size(self.size.clone()),
            Question::Entries => Answer::Entries(self.entries.clone(), self.revision),
            Question::Register(entry) => {
                self.add(entry);
                Answer::Registered
            }
            Question::Changes(after) if self.revision > after => Answer::Changed,
            Question::Changes(_) => return None,
        })
    }
}

pub fn member(name: &str) -> Registration {
    let value = format!("{name}=http://{name}:2380");
    Registration::new(format!("id-{name}"), value, PATIENCE)
}

pub fn step(machine: &mut Registration, input: Input) -> Vec<Output> {
    let mut out = Vec::new();
    machine.step(input, &mut out);
    out
}

/// One boot of a member. Responses to earlier boots are dropped.
struct Process {
    life: u64,
    machine: Registration,
}

/// A response in flight, with its recipient and request number.
#[derive(Clone)]
struct Letter {
    name: String,
    life: u64,
    number: u64,
    answer: Answer,
}

/// The members, the registry, and the network between them.
struct Schedule {
    random: Random,
    registry: Registry,
    running: BTreeMap<String, Process>,
    underway: Vec<Letter>,
    /// Watch responses, each waiting for a revision after the given one.
    waiting: Vec<(Letter, u64)>,
    ended: BTreeMap<String, Output>,
}

impl Schedule {
    fn new(random: Random, size: usize, names: &[String]) -> Self {
        let process = |name: &String| (name.clone(), Process { life: 0, machine: member(name) });
        Self {
            random,
            registry: Registry::of(&size.to_string()),
            running: names.iter().map(process).collect(),
            underway: Vec::new(),
            waiting: Vec::new(),
            ended: BTreeMap::new(),
        }
    }

    fn step(&mut self, name: &str, input: Input) {
        let Some(process) = self.running.get_mut(name) else { return };
        narrate!("{name}: {input:?}");
        let life = process.life;
        for output in step(&mut process.machine, input) {
            narrate!("  -> {output:?}");
            match output {
                Output::Ask(number, question) => self.ask((name, life), number, question),
                Output::Waiting(..) | Output::Trouble(..) => {}
                Output::Found(_) | Output::Refused(_) => {
                    self.running.remove(name);
                    self.ended.insert(name.to_owned(), output);
                }
            }
        }
    }

    fn ask(&mut self, (name, life): (&str, u64), number: u64, question: Question) {
        let letter = |answer| Letter { name: name.to_owned(), life, number, answer };
        if self.random.below(5) == 0 {
            narrate!("  the request is lost");
            return;
        }
        if let Question::Changes(after) = question {
            self.waiting.push((letter(Answer::Changed), after));
        } else if let Some(answer) = self.registry.answer(question) {
            // The response is lost, delivered once, or duplicated.
            let copies = self.random.below(5).min(2) as usize;
            self.underway.extend(std::iter::repeat_n(letter(answer), copies));
        }
    }

    fn deliver(&mut self) {
        let (told, waiting) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition(|(_, after)| self.registry.revision > *after);
        self.waiting = waiting;
        self.underway.extend(Vec::into_iter(told).map(|(letter, _)| letter));
        if self.underway.is_empty() {
            return;
        }
        let at = self.random.below(self.underway.len() as u64) as usize;
        let Letter { name, life, number, answer } = self.underway.swap_remove(at);
        if self.running.get(&name).is_some_and(|process| process.life == life) {
            self.step(&name, Input::Answered(number, answer));
        }
    }

    fn go_on(&mut self) {
        let at = self.random.below(self.running.len() as u64) as usize;
        let name = self.running.keys().nth(at).expect("one of them").clone();
        match self.random.below(40) {
            0 => {
                let process = self.running.get_mut(&name).expect("it runs");
                narrate!("{name} restarts");
                *process = Process { life: process.life + 1, machine: member(&name) };
            }
            1 => {
                let ticks = Ticks(self.random.below(4000));
                self.step(&name, Input::Tick(ticks));
            }
            2..20 => {
                let ticks = Ticks(self.random.below(60));
                self.step(&name, Input::Tick(ticks));
            }
            _ => self.deliver(),
        }
    }
}

/// Checks that members agree on the initial cluster despite lost messages and restarts.
pub fn world(seed: u64) {
    let mut random = Random::new(seed);
    let (size, extra) = (1 + random.below(5) as usize, random.below(3) as usize);
    let names: Vec<String> = (0..size + extra).map(|at| format!("n{at}")).collect();
    narrate!("{} members register for a cluster of {size}", names.len());
    let mut schedule = Schedule::new(random, size, &names);
    let mut steps = 0;
    while !schedule.running.is_empty() {
        schedule.go_on();
        steps += 1;
        assert!(steps < 1_000_000, "seed {seed}: discovery does not terminate");
    }
    let found = schedule.ended.values().filter(|end| matches!(end, Output::Found(_)));
    let found: Vec<&Output> = found.collect();
    expect_eq!(found.len(), size, "seed {seed}");
    assert!(found.iter().all(|end| *end == found[0]), "seed {seed}: {found:?}");
    let Output::Found(founders) = found[0] else { unreachable!("they were filtered") };
    expect_eq!(founders.iter().collect::<BTreeSet<_>>().len(), size, "seed {seed}");
    let full = Output::Refused(Refusal::Full(founders.clone()));
    let refused = schedule.ended.values().filter(|end| **end == full);
    expect_eq!(refused.count(), extra, "seed {seed}");
}
