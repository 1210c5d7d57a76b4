//! Cluster discovery through a registry, with lost requests and responses.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::discovery::{
    DiscoveryError, Entry, Input, Output, Registration, RegistryRequest, RegistryResponse,
};
use quorate_core::random::Random;
use quorate_core::types::Ticks;

const TIMEOUT: Ticks = Ticks(500);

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
    pub fn respond(&mut self, request: RegistryRequest) -> Option<RegistryResponse> {
        Some(match request {
            RegistryRequest::Size => RegistryResponse::Size(self.size.clone()),
            RegistryRequest::Entries => {
                RegistryResponse::Entries(self.entries.clone(), self.revision)
            }
            RegistryRequest::Register(entry) => {
                self.add(entry);
                RegistryResponse::Registered
            }
            RegistryRequest::Changes(after) if self.revision > after => RegistryResponse::Changed,
            RegistryRequest::Changes(_) => return None,
        })
    }
}

pub fn member(name: &str) -> Registration {
    let value = format!("{name}=http://{name}:2380");
    Registration::new(format!("id-{name}"), value, TIMEOUT)
}

pub fn step(machine: &mut Registration, input: Input) -> Vec<Output> {
    let mut out = Vec::new();
    machine.step(input, &mut out);
    out
}

/// One boot of a member. Responses to earlier boots are dropped.
struct Process {
    boot: u64,
    machine: Registration,
}

/// A response in flight, with its recipient and request number.
#[derive(Clone)]
struct Message {
    name: String,
    boot: u64,
    number: u64,
    response: RegistryResponse,
}

/// The members, the registry, and the network between them.
struct Schedule {
    random: Random,
    registry: Registry,
    running: BTreeMap<String, Process>,
    in_flight: Vec<Message>,
    /// Watch responses, each waiting for a revision after the given one.
    waiting: Vec<(Message, u64)>,
    results: BTreeMap<String, Output>,
}

impl Schedule {
    fn new(random: Random, size: usize, names: &[String]) -> Self {
        let process = |name: &String| (name.clone(), Process { boot: 0, machine: member(name) });
        Self {
            random,
            registry: Registry::of(&size.to_string()),
            running: names.iter().map(process).collect(),
            in_flight: Vec::new(),
            waiting: Vec::new(),
            results: BTreeMap::new(),
        }
    }

    fn step(&mut self, name: &str, input: Input) {
        let Some(process) = self.running.get_mut(name) else { return };
        narrate!("{name}: {input:?}");
        let boot = process.boot;
        for output in step(&mut process.machine, input) {
            narrate!("  -> {output:?}");
            match output {
                Output::Ask(number, request) => self.send_request((name, boot), number, request),
                Output::Waiting(..) | Output::Trouble(..) => {}
                Output::Found(_) | Output::Refused(_) => {
                    self.running.remove(name);
                    self.results.insert(name.to_owned(), output);
                }
            }
        }
    }

    fn send_request(&mut self, (name, boot): (&str, u64), number: u64, request: RegistryRequest) {
        let message = |response| Message { name: name.to_owned(), boot, number, response };
        if self.random.below(5) == 0 {
            narrate!("  the request is lost");
            return;
        }
        if let RegistryRequest::Changes(after) = request {
            self.waiting.push((message(RegistryResponse::Changed), after));
        } else if let Some(response) = self.registry.respond(request) {
            // The response is lost, delivered once, or duplicated.
            let copies = self.random.below(5).min(2) as usize;
            self.in_flight.extend(std::iter::repeat_n(message(response), copies));
        }
    }

    fn deliver(&mut self) {
        let (ready, waiting) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition(|(_, after)| self.registry.revision > *after);
        self.waiting = waiting;
        self.in_flight.extend(Vec::into_iter(ready).map(|(message, _)| message));
        if self.in_flight.is_empty() {
            return;
        }
        let at = self.random.below(self.in_flight.len() as u64) as usize;
        let Message { name, boot, number, response } = self.in_flight.swap_remove(at);
        if self.running.get(&name).is_some_and(|process| process.boot == boot) {
            self.step(&name, Input::Answered(number, response));
        }
    }

    fn random_step(&mut self) {
        let at = self.random.below(self.running.len() as u64) as usize;
        let name = self.running.keys().nth(at).expect("one of them").clone();
        match self.random.below(40) {
            0 => {
                let process = self.running.get_mut(&name).expect("it runs");
                narrate!("{name} restarts");
                *process = Process { boot: process.boot + 1, machine: member(&name) };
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
        schedule.random_step();
        steps += 1;
        assert!(steps < 1_000_000, "seed {seed}: discovery does not terminate");
    }
    let found = schedule.results.values().filter(|end| matches!(end, Output::Found(_)));
    let found: Vec<&Output> = found.collect();
    expect_eq!(found.len(), size, "seed {seed}: the members that found the cluster");
    assert!(
        found.iter().all(|end| *end == found[0]),
        "seed {seed}: the members found different clusters: {found:?}"
    );
    let Output::Found(initial_members) = found[0] else { unreachable!("they were filtered") };
    expect_eq!(
        initial_members.iter().collect::<BTreeSet<_>>().len(),
        size,
        "seed {seed}: the distinct initial members"
    );
    let full = Output::Refused(DiscoveryError::Full(initial_members.clone()));
    let rejected = schedule.results.values().filter(|end| **end == full);
    expect_eq!(rejected.count(), extra, "seed {seed}: the rejected members");
}
