//! Reads a golden transcript as events, which the page draws in lanes.
//!
//! Transcripts have no timestamps, so lines are placed one millisecond apart. Comments belong to no
//! lane. A receive belongs to the latest send of the same message that has not arrived yet.

use quorate_timeline::{Category, Event, Kind, Lane, Story};
use serde_json::Value;

/// The time between two lines, in microseconds.
const STEP: u64 = 1000;
const MAX_MEMBERS: usize = 7;

/// A line that sends a message.
struct Sent<'a> {
    message: &'a str,
    event: u64,
    has_arrived: bool,
}

/// Converts a transcript to the page's JSON.
pub(crate) fn story(text: &str) -> Value {
    let has_lines = |member: &usize| text.contains(&format!("\nn{member}: "));
    let members = (1..=MAX_MEMBERS).rev().find(has_lines).unwrap_or(1);
    let (mut story, mut sends) = (Story::new(members), Vec::new());
    let (mut count, mut is_output) = (0, false);
    for line in text.lines() {
        is_output = (is_output || line == "----") && !line.is_empty();
        let event = match (line.split_once(": "), line.strip_prefix("# ")) {
            (Some((name, text)), _) if is_output => match member_index(name, members) {
                Some(member) => read_output(member, text, count + 1, &mut sends),
                None => note(line),
            },
            (_, Some(comment)) => note(comment),
            (_, None) => continue,
        };
        count = story.add_at((count + 1) * STEP, event);
    }
    let end = (count + 1) * STEP;
    let mut update = story.take_events(end);
    (update["now"], update["members"]) = (end.into(), members.into());
    update
}

fn note(text: &str) -> Event {
    Event::new(Lane::Outside, Kind::Other(Category::Checks), text.to_owned())
}

fn member_index(name: &str, members: usize) -> Option<usize> {
    let number: usize = name.trim_start_matches('n').parse().ok()?;
    (1..=members).contains(&number).then(|| number - 1)
}

/// Reads a line of a member, such as `send n1 -> n2 @1 RequestVote`, as the event `number`.
fn read_output<'a>(member: usize, line: &'a str, number: u64, sends: &mut Vec<Sent<'a>>) -> Event {
    let lane = Lane::Member(member);
    let words = Vec::from_iter(line.splitn(6, ' '));
    let [verb @ ("send" | "receive"), from, "->", to, term, content] = words[..] else {
        return Event::new(lane, Kind::Other(Category::Raft), line.to_owned());
    };
    // The simulator's notation has no prefix before these IDs.
    let [from, to] = [from, to].map(|name| name.trim_start_matches('n'));
    let text = format!("{verb} {from} -> {to} {term} {content}");
    let (whole, message) =
        (&line[verb.len()..], content.split(' ').next().unwrap_or(content).to_owned());
    if verb == "send" {
        sends.push(Sent { message: whole, event: number, has_arrived: false });
        let to = member_index(to, MAX_MEMBERS).unwrap_or(member);
        return Event::new(lane, Kind::Send { message, to }, text);
    }
    let copies = sends.iter_mut().filter(|sent| sent.message == whole);
    let cause = copies.max_by_key(|sent| (!sent.has_arrived, sent.event)).map(|sent| {
        sent.has_arrived = true;
        sent.event
    });
    Event::new(lane, Kind::Receive { message }, text).caused_by(cause)
}
