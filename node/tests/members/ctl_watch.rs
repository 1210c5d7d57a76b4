//! Compares the `watch` output of `etcdctl` and `quorate ctl`, on etcd and on Quorate. The harness
//! is `common/session.rs`.

use crate::common::session::{Session, compare, compare_servers};

/// Writes every kind of change, at revisions 2 to 8.
fn history(run: &mut Session) {
    for line in ["put a 1", "put a 2", "put ab x", "del a", "put a 3", "put b y", "del none"] {
        run.ctl(line);
    }
    run.typed("txn", "\nput a 4\nput c z\ndel ab\n\n\n");
}

#[test]
fn history_in_every_format() {
    compare("history_in_every_format", |run| {
        history(run);
        // The number of output lines in each format, without and with `--prev-kv`.
        let formats = [("simple", 12, 18), ("json", 1, 1), ("fields", 32, 50)];
        for (format, plain, with_previous) in formats {
            let line = format!("watch a --rev 2 -w {format}");
            let stream = run.start(&line);
            run.record_lines(stream, if format == "simple" { 15 } else { plain });
            let stream = run.start(&format!("{line} --prev-kv"));
            run.record_lines(stream, if format == "simple" { 21 } else { with_previous });
        }
        for (line, lines) in [
            ("watch a --rev 4 --hex", 9),
            ("watch a --prefix --rev 2", 21),
            ("watch --prefix=true --rev 7 --prev-kv a", 8),
            ("watch a c --rev 2", 24),
            ("watch a c x --rev 2", 15),
            ("watch b --rev 1", 3),
        ] {
            let stream = run.start(line);
            run.record_lines(stream, lines);
        }
    });
}

#[test]
fn live_changes() {
    compare("live_changes", |run| {
        history(run);
        for format in ["simple", "json", "fields"] {
            let mut stream = run.start(&format!("watch -i -w {format}"));
            stream.type_line("watch live --prefix --prev-kv");
            stream.type_line("progress");
            stream.wait_lines(1);
            let expected_lines = match format {
                "simple" => [1, 4, 9, 14],
                "json" => [2, 3, 4, 5],
                _ => [5, 16, 33, 50],
            };
            stream.wait_lines(expected_lines[0]);
            for (line, lines) in [
                ("put live 1", expected_lines[1]),
                ("put live 2", expected_lines[2]),
                ("del live", expected_lines[3]),
            ] {
                run.ctl(line);
                stream.wait_lines(lines);
            }
            run.record_lines(stream, expected_lines[3]);
        }
        // Start at a future revision.
        let stream = run.start("watch next --rev 17");
        run.ctl("put next early");
        run.ctl("put next late");
        run.record_lines(stream, 3);
    });
}

#[test]
fn interactive_watch_commands() {
    compare("interactive_watch_commands", |run| {
        history(run);
        for line in [
            "",
            "foo",
            "cancel 1",
            "watchwa",
            "watch",
            "watch ",
            "watch -- echo x",
            "watch a --",
            "watch --rev 1",
            "watch a c --prefix",
            "watch a --zz",
            "watch a --rev abc",
            "watch a -w json",
            "watch a --help",
            "progress",
        ] {
            run.typed("watch -i", &format!("{line}\n"));
        }
        run.typed("watch -i words", "watch no");
        run.with("watch -i", &[("ETCDCTL_WATCH_KEY", "a")], "watch a\n");
        for (typed, lines) in [
            ("watch a --rev 4", 9),
            ("  watch --rev 4 --prev-kv \"a\" \"c\"  ", 24),
            ("watch \"a\\x62\" --rev 2", 6),
            ("watch b --rev 2 -- echo \"a b\" c", 4),
            ("watch -i b --rev 2", 3),
        ] {
            let mut stream = run.start("watch --interactive --prefix");
            stream.type_line(typed);
            run.record_lines(stream, lines);
        }
        // A rejected watcher does not affect the others.
        let mut stream = run.start("watch -i");
        for line in ["watch x", "watch a a", "watch y", "progress"] {
            stream.type_line(line);
        }
        stream.wait_lines(2);
        run.ctl("put y 1");
        run.record_lines(stream, 5);
    });
}

#[test]
fn watch_runs_a_command_per_event() {
    compare("watch_runs_a_command_per_event", |run| {
        history(run);
        let show = "env|grep${IFS}^ETCD_WATCH|sort";
        let stream = run.start(&format!("watch a --rev 2 -- sh -c {show}"));
        run.record_lines(stream, 15 + 5 * 4);
        let stream = run.start("watch b --rev 2 -w json -- echo x --rev y");
        run.record_lines(stream, 2);
        let stream = run.start("watch --prefix --rev 7 a -- cat");
        run.record_lines(stream, 6);
        for program in ["false", "no-such-program a b", "./no-such-program", "/tmp"] {
            run.ctl(&format!("watch b --rev 2 -- {program}"));
        }
        run.ctl("watch b --rev 2 -- sh -c exit${IFS}3");
    });
}

/// Invalid arguments, and watches that the server cancels.
#[test]
fn invalid_and_canceled_watches() {
    compare("invalid_and_canceled_watches", |run| {
        history(run);
        for line in [
            "watch",
            "watch -- echo x",
            "watch a --",
            "watch a c --prefix",
            "watch a -w xml",
            "watch a --rev x",
            "watch a --nonsense",
            "watch a --rev 2 -w table",
        ] {
            run.ctl(line);
        }
        let (key, end) = (("ETCDCTL_WATCH_KEY", "a"), ("ETCDCTL_WATCH_RANGE_END", "c"));
        run.with("watch a", &[key], "");
        run.with("watch a", &[end], "");
        run.with("watch --prefix", &[key, end], "");
        run.with("watch --rev 2 -- false", &[key, end], "");
        for format in ["simple", "json", "fields"] {
            run.ctl(&format!("watch b b -w {format}"));
            run.ctl(&format!("watch b a -w {format}"));
        }
        run.ctl("compaction 6");
        for format in ["simple", "json", "fields"] {
            run.ctl(&format!("watch a --rev 4 -w {format}"));
        }
        run.ctl("watch a --rev 4 -- echo x");
        let stream = run.start("watch a --rev 6 --prev-kv");
        run.record_lines(stream, 8);
        let mut stream = run.start("watch -i");
        stream.type_line("watch a --rev 2");
        stream.type_line("watch b --rev 6");
        run.record_lines(stream, 3);
    });
}

/// Periodic progress notifications, which the installed etcdctl cannot request.
#[test]
fn periodic_progress_notifications() {
    compare_servers("periodic_progress_notifications", |run| {
        let mut watch = run.start("watch quiet --progress-notify");
        assert_eq!(watch.next_lines(2), ["progress notify: 1\n", "progress notify: 1\n"]);
        run.ctl("put other 1");
        let mut watch = run.start("watch quiet --progress-notify -w json");
        let lines = watch.next_lines(4);
        assert!(lines[0] == "progress notify: 2\n" && lines[0] == lines[2], "{lines:?}");
        let json = "\"Events\":[],\"CompactRevision\":0,\"Canceled\":false,\"Created\":false}\n";
        assert!(lines[1].ends_with(json) && lines[1] == lines[3], "{lines:?}");
    });
}

/// After each disconnect the watchers resume, without lost or duplicate events.
#[test]
fn broken_connections() {
    compare("broken_connections", |run| {
        run.ctl("put a 0");
        let proxy = run.proxy();
        let mut stream = run.start_behind(&proxy, "watch -i");
        stream.type_line("watch a --prev-kv");
        stream.type_line("progress");
        stream.wait_lines(1);
        let mut expected_lines = 1;
        for round in 1..=3 {
            run.ctl(&format!("put a {round}"));
            expected_lines += 5;
            stream.wait_lines(expected_lines);
            proxy.disconnect_all();
            // This event can be delivered only after reconnecting.
            run.ctl(&format!("put a missed-{round}"));
            expected_lines += 5;
            stream.wait_lines(expected_lines);
            proxy.disconnect_all();
            run.ctl("put other 1");
        }
        run.record_lines(stream, expected_lines);
        // Disconnect before any event, so that the watcher resumes from its creation revision.
        let mut stream = run.start_behind(&proxy, "watch -i");
        stream.type_line("watch b");
        stream.type_line("progress");
        stream.wait_lines(1);
        proxy.disconnect_all();
        run.ctl("put b 1");
        run.record_lines(stream, 4);
    });
}
