use crate::plan::Plan;
use crate::plan::text::Parsed;

/// What every plan in format 2 has, unless it says otherwise.
const FORMAT_2_DEFAULTS: &str = "seed 0; publish-attributes off; feature-levels off; \
    fast-failover off; disk-reports off; compaction-batch 0; trailing-entries 0; \
    snapshot-chunk-bytes 0; batching-threshold 0; compaction-batch-limit 1; \
    lease-checkpoint-interval 10ms; watch-response-bytes 0; watch-fragment-bytes 0; \
    watch-fetch-changes 0; watch-progress-interval 10ms; latency 0s; network messages; \
    scheduling-delay 0s; disk-write-latency 0s; fsync-latency 0s; small-request-queues on; \
    client-failover off; background-requests on";

fn text(format: u32, lines: &str) -> String {
    format!("quorate plan {format}\n{}", lines.replace("; ", "\n"))
}

/// Reads an old plan, which must print as valid format 4.
fn read(format: u32, lines: &str) -> Parsed {
    let parsed = Parsed::new(&text(format, lines)).unwrap();
    assert_eq!(parsed.plan.to_string().parse().as_ref(), Ok(&parsed.plan), "{lines}");
    parsed
}

/// Returns the warnings that an empty plan does not get.
fn further_warnings(format: u32, lines: &str) -> String {
    let usual = read(format, "").warnings;
    let mut warnings = read(format, lines).warnings;
    warnings.retain(|warning| !usual.contains(warning));
    warnings.join("\n")
}

fn current(lines: &str) -> Plan {
    Parsed::lenient(&text(4, lines)).unwrap().plan
}

#[test]
fn format_3_keeps_its_values() {
    for (old, new) in [
        ("", "network connections"),
        ("peer-streams on", ""),
        (
            "peer-streams on; fault at 1s for 1s reorder 1 5% 1ms",
            "fault at 1s for 1s delay 1 5% 1ms",
        ),
        ("peer-connections off; fast-failover off", "network messages; fast-failover off"),
        (
            "snapshot-count 2; snapshot-catchup-entries 0; catchup-bytes 1",
            "network connections; compaction-batch 2; trailing-entries 0; catch-up-bytes 1",
        ),
        (
            "fault when 1 asks for 1s rot 1 whole-log",
            "network connections; fault when 1 reads for 1s corrupt 1 whole-wal",
        ),
        (
            "expect bug read-without-quorum to break lease ends",
            "network connections; expect bug read-without-quorum to break lease expiry",
        ),
    ] {
        assert_eq!(read(3, old).plan, current(new), "{old}");
    }
}

#[test]
fn formats_1_and_2_keep_their_values() {
    for (old, new) in [
        ("", ""),
        ("discard 7; window 0; patience 2s", "compaction-batch 7; client-timeout 2s"),
        ("connections 1", "network connections"),
        ("connections 2", "network connections; fast-failover on; rejecting-firewalls on"),
        (
            "disturbance 3; only-clients 1",
            "availability-check lost-forwards; background-requests off",
        ),
        (
            "oddities 1; quota 9000",
            "invalid-requests on; learner-reads on; revision-retention on; \
             duplicate-downgrades on; manual-alarms on; quota-bytes 9000",
        ),
        (
            "oddities 4",
            "value-cache-bytes random; apply-step-keys random; eager-response-bytes random; \
             inline-value-bytes random; slow-loads on; recent-changes 100",
        ),
        ("fault at 1s for 1s stall 1 desk", "fault at 1s for 1s stall 1 router"),
    ] {
        for format in [1, 2] {
            let expected = current(&format!("{FORMAT_2_DEFAULTS}; {new}"));
            assert_eq!(read(format, old).plan, expected, "{old}");
        }
    }
}

#[test]
fn what_no_longer_exists_gets_a_warning() {
    for (format, lines, warning) in [
        (3, "", "by default, retained-records off: retained-records no longer exists"),
        (3, "peer-streams on", "by default, bulk-fragments off: bulk-fragments no longer exists"),
        (3, "retained-records on", "line 2: retained-records no longer exists"),
        (3, "value-cache off; recent-changes 0", "line 3: recent-changes 0 no longer exists"),
        (3, "old-release-count 1", "line 2: old-release-count no longer exists"),
        (3, "expect at least 1 floods", "line 2: this counter no longer exists"),
        (3, "expect bug flood to break liveness", "line 2: this planted bug no longer exists"),
        (3, "expect bug read-without-quorum to break dams", "this invariant no longer exists"),
        (2, "", "by default, value-cache off: value-cache no longer exists"),
        (2, "", "by default, load-threads 0: load-threads 0 no longer exists"),
        (2, "former 2", "line 2: old-release-member no longer exists"),
    ] {
        let warnings = read(format, lines).warnings.join("\n");
        assert!(warnings.contains(warning), "{lines}: {warnings}");
    }
    assert_eq!(read(3, "").warnings.len(), 1);
    assert_eq!(further_warnings(2, "former 0; older 0"), "");
}

#[test]
fn an_invalid_line_of_format_2_is_corrected_with_a_warning() {
    for (lines, warning) in [
        ("heartbeat 15ms", "line 2: runs as 10ms"),
        ("backups 2", "line 2: runs as 1"),
        ("members 3; members 5", "line 2 has already set members"),
        ("watch-queue 0", "so watch-queue-bytes has its default"),
        ("heartbeat 50ms; election 100ms", "runs with heartbeat-interval 20ms instead of 50ms"),
        ("patience 0s", "runs with client-timeout 5s"),
        ("latency 3s", "runs with latency 1ms instead of 3s"),
        ("unfenced 1", "line 2: needs lock-clients"),
        ("discard 1000; race 1", "runs with catchup-check off"),
        ("fault 7 at 1s for 1s crash 0", "runs without fault 7"),
        ("fault at 11s for 1s crash 1", "after the plan's duration"),
        ("op 7 client 0 log-in", "runs without op 7"),
    ] {
        let warnings = further_warnings(2, lines);
        assert!(warnings.contains(warning), "{lines}: {warnings}");
    }
    let ops = read(2, "op 1 client 0 leases; op 1 client 1 leases; op 2 client 0 leases").plan.ops;
    assert_eq!(ops.iter().map(|op| op.number).collect::<Vec<_>>(), [1, 3, 2]);
}

#[test]
fn an_error_quotes_the_line_as_it_was_written() {
    for (format, line) in
        [(3, "snapshot-count many"), (3, "fault at 1s for 1s rot 9 log"), (2, "members 0")]
    {
        let error = Parsed::new(&text(format, line)).unwrap_err().to_string();
        assert!(error.starts_with("line 2: ") && error.ends_with(line), "{error}");
    }
}

#[test]
fn format_4_rejects_an_old_keyword_and_names_the_new_one() {
    for (line, reason) in [
        ("snapshot-count 2", "is now \"compaction-batch\""),
        ("discard 2", "is now \"compaction-batch\""),
        ("peer-streams on", "is now \"network\""),
        ("value-cache off", "value-cache no longer exists"),
        ("former 1", "old-release-member no longer exists"),
        ("oddities 1", "lists its successors"),
        ("fault at 1s for 1s lose-store 1", "is now \"lose-backend\""),
        ("expect bug read-without-quorum to break rights", "is now \"permissions\""),
    ] {
        let error = Parsed::new(&text(4, line)).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn an_old_setting_is_judged_by_its_value() {
    let error = Parsed::new(&text(3, "peer-streams yes")).unwrap_err().to_string();
    assert!(error.contains("expected on or off"), "{error}");
    assert!(further_warnings(3, "load-threads 00").contains("load-threads 0 no longer exists"));
}
