//! The options for libraries. `.ci/lab.sh` runs the adapters themselves.

use std::fs;

use crate::support::{SOLUTION, Student, edit, has_python};

/// The solution without its queue of held messages: it relies on the order of its outputs.
fn synchronous() -> String {
    edit(SOLUTION, "if self.last_confirmed < self.last_write:", "if False:")
}

#[test]
fn a_blocking_write_holds_back_later_messages_but_not_earlier_ones() {
    if !has_python() {
        return;
    }
    let options = "--stage 3 --seeds 7..9 --no-shrink";
    let student = Student::new(&synchronous());
    student.grade(&format!("{options} --blocking-writes")).expect(0, &["passed"]);
    // A follower acknowledges entries between their write and that of a snapshot.
    student.grade("--stage 4 --seeds 16..20 --blocking-writes").expect(0, &["passed"]);
    student.grade(options).expect(1, &["Stored Before Responding"]);

    let early = "self.send(sender, 'appended', ok=True, index=previous + len(entries))\n        self.merge(";
    let student = Student::new(&edit(&synchronous(), "self.merge(", early));
    let output = student.grade(&format!("{options} --blocking-writes"));
    output.expect(1, &["Stored Before Responding", "quorate-lab --blocking-writes --stage 3"]);
}

/// Each node numbers its messages per connection, and exits at a gap or a repetition.
#[test]
fn an_ordered_link_has_no_gaps_between_its_breaks() {
    if !has_python() {
        return;
    }
    let student = Student::new(SOLUTION);
    let mut kit = fs::read_to_string(student.path("lab.py")).unwrap();
    kit = edit(&kit, "now = 0 ", "sent, received, now = {}, {}, 0 ");
    let send = "if to in sent:
        sent[to] += 1
        _output('send', to=to, body=[sent[to], body], label=f'Packet {sent[to]}')";
    kit = edit(&kit, r#"_output("send", to=to, body=body)"#, send);
    let receive = "received[event['from']] += 1
            assert event['body'][0] == received[event['from']]
            node.on_message(event['from'], event['body'][1])
        elif event['type'] == 'connected':
            assert event['node'] not in sent
            sent[event['node']] = received[event['node']] = 0
        elif event['type'] == 'disconnected':
            del sent[event['node']], received[event['node']]";
    student
        .write("lab.py", &edit(&kit, r#"node.on_message(event["from"], event["body"])"#, receive));
    student.grade("--ordered-links --stage 3 --seeds 6..17").expect(0, &["passed"]);
    student.grade("--ordered-links --stage 3 --seed 7").expect(0, &["passed"]);
    let page = fs::read_to_string(student.path("timeline.html")).unwrap();
    assert!(page.contains("has lost its connection") && page.contains("Packet 1"));
}

#[test]
fn a_node_may_exit_only_once_its_removal_is_requested() {
    if !has_python() {
        return;
    }
    let exit = |condition: &str| {
        let timer = "def on_timer(self, name: str) -> None:";
        Student::new(&edit(
            SOLUTION,
            timer,
            &format!("{timer}\n        if {condition}: raise SystemExit"),
        ))
    };
    let options = "--stage 6 --seeds 6..9 --no-shrink";
    let removed = exit("self.id <= 4 and self.id not in self.machine.nodes");
    removed.grade(options).expect(1, &["exited (exit status: 0)"]);
    removed.grade(&format!("{options} --exit-after-removal")).expect(0, &["passed"]);
    exit("True").grade(&format!("{options} --exit-after-removal")).expect(1, &["No Crash"]);
}
