//! Discovery of the initial members.

use quorate_core::discovery::{
    Address, DiscoveryError, Entry, Input, Mismatch, Output, RegistryRequest, initial_members,
    own_index,
};
use quorate_core::types::Ticks;
use quorate_testkit::discovery::{Registry, member, step, world};

/// Runs a member against a reliable registry until it finishes or has to wait.
fn run(registry: &mut Registry, name: &str) -> Output {
    let mut machine = member(name);
    let mut out = step(&mut machine, Input::Tick(Ticks(1)));
    loop {
        let Some(last) = out.pop() else { panic!("{name} asks nothing") };
        let Output::Ask(number, request) = last else { return last };
        let Some(response) = registry.respond(request) else {
            return out.pop().expect("it says what it waits for");
        };
        out = step(&mut machine, Input::Answered(number, response));
    }
}

#[test]
fn members_agree_on_the_initial_cluster_and_extras_are_rejected() {
    (0..300).for_each(world);
}

#[test]
fn permanent_errors_fail_discovery() {
    let end = |mut registry: Registry, name| run(&mut registry, name);
    assert_eq!(end(Registry::default(), "a"), Output::Refused(DiscoveryError::NoSize));
    for size in ["0", "-1", "three", "101", ""] {
        let error = DiscoveryError::BadSize(size.to_owned());
        assert_eq!(end(Registry::of(size), "a"), Output::Refused(error));
    }
    let mut registry = Registry::of("3");
    let entry = |id: &str, value: &str| Entry { id: id.into(), value: value.into(), created: 0 };
    registry.add(entry("x", "no member at all"));
    registry.add(entry("id-a", "old=http://a:2380"));
    let other = DiscoveryError::OtherValue("old=http://a:2380".to_owned());
    assert_eq!(run(&mut registry, "a"), Output::Refused(other));
    let values = ["old=http://a:2380", "old=http://old:2380"].map(str::to_owned);
    let taken = DiscoveryError::SameName("old".to_owned(), values);
    assert_eq!(run(&mut registry, "old"), Output::Refused(taken));
    assert_eq!(registry.entries.len(), 2, "a duplicate name is not registered");
    registry.add(entry("y", "b=http://b:2380,c=http://c:2380"));
    let several = DiscoveryError::SeveralMembers("b=http://b:2380,c=http://c:2380".to_owned());
    assert_eq!(run(&mut registry, "d"), Output::Refused(several));
}

#[test]
fn members_wait_for_the_last_one_and_find_themselves_after_a_restart() {
    let mut registry = Registry::of(" 2\n");
    assert_eq!(run(&mut registry, "a"), Output::Waiting(1, 2));
    assert_eq!(run(&mut registry, "a"), Output::Waiting(1, 2), "it has restarted");
    let both = Output::Found(["a=http://a:2380", "b=http://b:2380"].map(str::to_owned).into());
    assert_eq!(run(&mut registry, "b"), both);
    assert_eq!(run(&mut registry, "a"), both);
}

#[test]
fn an_unresponsive_registry_is_retried_with_backoff() {
    let mut machine = member("a");
    let (mut requests, mut pauses) = (Vec::new(), Vec::new());
    for now in 0..8500 {
        for output in step(&mut machine, Input::Tick(Ticks(1))) {
            match output {
                Output::Ask(_, request) => requests.push((now, request)),
                Output::Trouble(reason, pause) => {
                    assert_eq!(reason, "no response within 5 s");
                    pauses.push(pause.0);
                }
                other => panic!("{other:?}"),
            }
        }
    }
    assert_eq!(pauses, [50, 100, 200, 400, 800, 1600, 1600]);
    assert_eq!(requests.len(), 8);
    assert!(requests.iter().all(|(_, request)| *request == RegistryRequest::Size));
}

/// Parses a URL whose host resolves to an IP address with the given last octet, if any.
fn at(url: &str, last_octet: Option<u8>) -> Address {
    let (scheme, rest) = url.split_once("://").expect("a scheme");
    let (host, port) = rest.split_once(':').expect("a port");
    let port = port.parse().expect("a number");
    let places = last_octet.map(|last| ([10, 0, 1, last], port).into()).into_iter().collect();
    Address { host: host.to_owned(), port, is_secure: scheme == "https", places }
}

#[test]
fn members_read_the_same_initial_cluster_from_dns_and_find_themselves() {
    let records = [at("http://b:1", Some(2)), at("http://a:1", Some(1)), at("http://c:1", None)];
    let all = initial_members(records.to_vec(), false);
    assert_eq!(
        all.iter().map(Address::to_string).collect::<Vec<_>>(),
        ["a:1", "b:1", "c:1"].map(|it| format!("http://{it}"))
    );
    assert_eq!(own_index(&all, &[at("http://10.0.1.2:1", Some(2))]), Ok(1), "by its address");
    assert_eq!(own_index(&all, &[at("http://c:1", None)]), Ok(2), "by its name");
    assert_eq!(own_index(&all, &[at("http://a:2", Some(1))]), Err(Mismatch::Missing));
    assert_eq!(own_index(&all, &[at("http://d:1", None)]), Err(Mismatch::Missing));
    let scheme = Mismatch::Scheme(all[0].clone());
    assert_eq!(own_index(&all, &[at("https://a:1", Some(1))]), Err(scheme));
    let two = [at("http://a:1", Some(1)), at("http://b:1", Some(2))];
    assert_eq!(own_index(&all, &two), Err(Mismatch::Several(all[..2].to_vec())));
}

#[test]
fn a_host_with_both_kinds_of_records_is_one_member() {
    let records = ["https://a:1", "https://b:1", "http://a:1", "http://b:1"].map(|it| at(it, None));
    for is_secure in [true, false] {
        let all = initial_members(records.to_vec(), is_secure);
        assert!(all.len() == 2 && all.iter().all(|it| it.is_secure == is_secure), "{all:?}");
    }
}
