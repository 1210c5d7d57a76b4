//! Percentages, fractional durations, and followers as targets.

use quorate_sim::plan::Plan;
use quorate_sim::report::recorder::Recorder;
use quorate_sim::run::{Engine, simulate};

fn parse(lines: &str) -> Result<Plan, String> {
    format!("quorate plan 4\n{lines}").parse::<Plan>().map_err(|error| error.to_string())
}

#[test]
fn percentages_fractions_minutes_and_followers_read_back() {
    for (written, printed) in [
        ("duration 1m", "duration 60s"),
        ("duration 0.25m", "duration 15s"),
        ("thread-stall-rate 1%", "thread-stall-rate 10000"),
        ("fault at 2.5s for 0.0010ms loss all 10%", "at 2500ms for 1us loss all 100000"),
        ("fault at 1s for 1s delay 1 0.0001% 1.5ms", "delay 1 1 1500us"),
        ("network connections\nfault at 1s for 1s duplicate 1 0%", "duplicate 1 0"),
        ("fault at 1s for 1s drift 1 -0.5%", "drift 1 -5000"),
        ("fault at 1s for 1s jump follower2 -1.5s", "jump follower2 -1500000"),
        ("fault at 1s for 1s isolate follower out", "isolate follower1 with 0 out drops"),
    ] {
        let plan = parse(written).unwrap();
        let text = plan.to_string();
        assert!(text.trim_end().ends_with(printed), "{text}");
        assert_eq!(text.parse(), Ok(plan));
    }
}

#[test]
fn a_value_that_cannot_be_exact_is_an_error() {
    for (fault, reason) in [
        ("1.5us crash 1", "whole microsecond"),
        ("1.s crash 1", "not a duration"),
        ("9999999999999999m crash 1", "not a duration"),
        ("1s loss all 0.1", "such as 2.5%"),
        ("1s loss all 0.00001%", "whole millionths"),
        ("1s loss all -1%", "not a valid rate"),
        ("1s loss follower 101%", "at most 100%"),
        ("1s crash follower3", "follower3 does not exist"),
        ("1s crash follower 2", "unexpected \"2\""),
    ] {
        let error = parse(&format!("fault at 1s for {fault}")).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn followers_are_counted_from_the_leader() {
    let lines = "duration 4s\nwal-segment-bytes 65536\n\
                 fault at 3s for 0.1s crash follower\nfault at 3.5s for 0.1s crash follower2";
    let (plan, recorder) = (parse(lines).unwrap(), Recorder::default());
    assert_eq!(simulate(plan, Engine::Raw, None, Some(recorder.reader())).verdict, Ok(()));
    let trace = Vec::from_iter(recorder.take().events.iter().map(ToString::to_string));
    let leader = trace.iter().find(|line| line.contains(" leads term")).unwrap();
    let leader: u8 = leader.split_once(" n").unwrap().1[..1].parse().unwrap();
    for (time, nth) in [("3.000000", 1), ("3.500000", 2)] {
        let line = format!("{time} n{} is killed", (leader + nth - 1) % 3 + 1);
        assert!(trace.iter().any(|it| it.ends_with(&line)), "{line}");
    }
}
