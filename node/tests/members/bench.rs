//! The mixed load of `quorate bench fleet`.

use crate::common::{Server, quorate, run_to_exit};

#[test]
fn fleet_sends_every_heartbeat_once_the_store_is_filled() {
    let mut member = Server::single();
    member.run();
    let fleet = |args: &[&str], expected_code| {
        let mut bench = quorate();
        bench.args(["bench", "fleet", "--endpoints", &member.client_url]).args(args);
        let (code, output) = run_to_exit(bench);
        assert_eq!(code, Some(expected_code), "{output}");
        output
    };
    assert!(fleet(&[], 1).contains("--fill"));
    fleet(&["--fill", "--nodes=7", "--objects=150"], 0);
    let output = fleet(&["--rate=30", "--seconds=1"], 0);
    assert!(output.contains("writes 30 ") && output.contains("lists 1 "), "{output}");
}
