//! Per-link latency, and roles in partitions.

use std::ops::ControlFlow;
use std::time::Duration;

use quorate_sim::base::counters::Counter;
use quorate_sim::plan::Plan;
use quorate_sim::run::{Engine, simulate};
use quorate_sim::search::shrink::{Budget, shrink_while};

fn plan(lines: &str) -> Plan {
    format!("quorate plan 4\nwal-segment-bytes 65536\n{lines}").parse().unwrap()
}

#[test]
fn lists_and_both_directions_stand_for_single_links() {
    for (short, long) in [
        ("link-latency 5ms 1,2<>3", "link-latency 5ms 1>3 3>1 2>3 3>2\n"),
        ("fault at 1s for 1s cut drops 1<>2", " 1>2 2>1\n"),
        ("fault at 1s for 1s cut lands 1>leader,follower2", " 1>leader 1>follower2\n"),
        ("fault at 1s for 1s cut drops followers<>followers", "drops followers>followers\n"),
    ] {
        let text = plan(short).to_string();
        assert!(text.ends_with(long), "{text}");
        assert_eq!(text.parse(), Ok(plan(short)));
    }
}

#[test]
fn invalid_lines_name_their_cause() {
    for (lines, reason) in [
        ("link-latency 5ms 1>4", "line 2: member 4 does not exist"),
        ("link-latency 5ms", "expected a link"),
        ("link-latency 5ms 1>leader", "expected members' numbers"),
        ("link-latency 5ms 1<>2\nlink-latency 6ms 2>1", "line 3: an earlier line has already"),
        ("link-latency 600ms 1<>2", "must exceed a round trip"),
        ("fault at 1s for 1s cut drops leader>follower3", "follower3 does not exist"),
        ("fault at 1s for 1s cut drops leader>leader", "no link to itself"),
        ("fault at 1s for 1s cut drops it>leader", "needs a \"when\" trigger"),
        ("fault at 1s for 1s cut drops 1>followerx", "such as follower1"),
        ("repeat 2 op 7 client 0 put k1", "another operation has this number"),
        ("repeat 10000 op client 0 put k1\nrepeat 1 op client 0 put k1", "at most 10000"),
        ("max-election-timeout 1s", "must exceed election-timeout"),
        ("pre-vote off\navailability-check transfer", "needs pre-vote on"),
        ("pre-vote off\ncatchup-check on", "needs pre-vote on"),
        ("max-election-timeout 8s\navailability-check transfer", "within 4s"),
        ("link-latency 200ms 1<>2\navailability-check transfer", "four round trips"),
        (
            "link-latency 200ms 1<>2\ncatchup-check on\ncompaction-batch 5\ntrailing-entries 2",
            "at most 200ms",
        ),
    ] {
        let error = format!("quorate plan 4\n{lines}").parse::<Plan>().expect_err(lines);
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn roles_select_the_same_links_as_their_numbers() {
    // The fast clock makes member 2 the leader. Links differ in how many messages they carry.
    let setup = "network connections\n\
        duration 4s\nclients 1\nworkload 40\nfault at 0s for 700ms drift 2 2000000";
    let dropped = |when: &str, links: &str| {
        let plan = plan(&format!("{setup}\nfault {when} for 700ms cut drops {links}"));
        let outcome = simulate(plan, Engine::Raw, None, None);
        assert_eq!(outcome.verdict, Ok(()));
        outcome.counters.get(Counter::DroppedByPartition)
    };
    assert_ne!(dropped("at 2s", "3>2"), dropped("at 2s", "1>2"));
    for (when, roles, numbers) in [
        ("at 2s", "follower1>leader", "3>2"),
        ("at 2s", "follower2>leader", "1>2"),
        ("at 2s", "leader>followers", "2>1,3"),
        ("when 3 accepts after 2s", "it>leader", "3>2"),
    ] {
        assert_eq!(dropped(when, roles), dropped(when, numbers), "{roles}");
    }
    assert_eq!(dropped("at 0s", "leader>1 2>3"), 0, "there is no leader yet");
}

#[test]
fn shrinking_removes_needless_latencies_and_links() {
    let plan = plan(
        "duration 3s\npre-vote off\nlink-latency 9ms 1<>2,3\n\
         fault at 2500ms for 300ms cut drops leader<>follower1,follower2",
    );
    let mut partitions = |plan: &Plan| {
        let outcome = simulate(plan.clone(), Engine::Raw, None, None);
        (outcome.counters.get(Counter::Partitions) > 0).then(|| outcome.into())
    };
    let budget = Budget { runs: 200, time: Duration::MAX };
    let mut proceed = |_, _: &Plan| ControlFlow::Continue(());
    let (shrunk, _) = shrink_while(plan, budget, &mut partitions, &mut proceed).unwrap();
    let text = shrunk.plan.to_string();
    assert!(text.matches('>').count() == 1 && !text.contains("pre-vote"), "{text}");
}
