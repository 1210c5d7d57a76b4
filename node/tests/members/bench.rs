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
    assert_eq!(member.post("/v3/kv/compaction", r#"{"revision":3}"#).0, 200);
    let output = fleet(&["--rate=3", "--seconds=10"], 0);
    assert!(output.contains("writes 30 ") && output.contains("lists 10 "), "{output}");
    assert!(fleet(&["--endpoints=https://localhost:1"], 2).contains("does not support TLS"));
}
