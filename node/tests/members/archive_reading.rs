//! `utl archive` with gaps, old archives, recorded retentions and a failing S3 server.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, thread};

use quorate_core::archive::Report;
use quorate_core::types::{ClusterId, Index, NodeId};
use quorate_core::wal::Identity;

use crate::archive::{Archive, assert_contains, wait_archived, wait_for_log};
use crate::common::{Server, files};
use crate::ctl_revert::ctl;
use crate::restore::restore;

/// Returns three consecutive generations, which end at revisions 3, 5 and 7, and their IDs.
fn three_generations() -> (Archive, Vec<String>) {
    let archive = Archive::local();
    let mut member = archive.run_member(&[]);
    for run in 0..3 {
        if run > 0 {
            member.run();
        }
        ctl(&member, "put a 1; put a 2");
        wait_archived(&member);
        assert!(member.stop("TERM").success());
    }
    let ids = archive.generations().iter().map(|it| it["id"].as_str().unwrap().into()).collect();
    (archive, ids)
}

#[test]
fn verify_fails_on_a_gap_until_it_is_pruned_and_on_the_age_only_on_request() {
    let (archive, ids) = three_generations();
    assert_contains(&archive.utl(0, "verify --replay --max-age 1h"), "Age: ");
    assert_contains(&archive.utl(1, "verify --max-age 1ms"), "the archive is stale");
    archive.utl(0, &format!("prune --generation {} --yes", ids[1]));
    assert_contains(&archive.utl(1, "verify"), "Gap: revisions 4 to 4");
    assert_contains(&archive.utl(1, "verify --replay"), "gaps in the archive: 1");
    assert_contains(&archive.utl(0, "export x"), "at revision 7");
    archive.utl(0, &format!("prune --generation {} --yes", ids[0]));
    archive.utl(0, "verify");
}

#[test]
fn the_final_report_proves_the_loss_of_the_last_entries() {
    let (archive, ids) = three_generations();
    assert!(!archive.utl(0, "export x").contains("Warning"));
    fs::remove_dir_all(format!("{}/v1/{}/log", archive.url, ids[2])).unwrap();
    // Removing another generation does not hide the loss.
    archive.utl(0, &format!("prune --generation {} --yes", ids[0]));
    for command in ["verify", "verify --replay", "export y"] {
        assert_contains(&archive.utl(1, command), "entries are lost");
    }
    assert_contains(&archive.utl(1, "export y"), "use --revision 5");
    assert!(!archive.scratch.path().join("y").exists());
    assert!(!archive.utl(0, "export x --revision 5").contains("Warning"));
    fs::remove_dir_all(format!("{}/v1/members", archive.url)).unwrap();
    assert_contains(&archive.utl(0, "verify --replay"), "The archive is intact");
}

#[test]
fn what_prune_has_removed_is_no_loss() {
    let (archive, ids) = three_generations();
    archive.utl(0, &format!("prune --generation {} --yes", ids[2]));
    assert_contains(&archive.utl(0, "verify --replay"), "The archive is intact");
    assert!(!archive.utl(0, "export x").contains("Warning"));
}

#[test]
fn a_fork_is_logged_and_not_called_intact() {
    let (archive, ids) = three_generations();
    archive.utl(0, "export out.db --revision 4");
    let mut restored = archive.configure(Server::single());
    restore(&restored, &archive.scratch.path().join("out.db"), &[]);
    restored.run();
    wait_for_log(&restored, "has another history");
    for command in ["verify", "verify --replay"] {
        let output = archive.utl(1, command);
        assert!(output.contains("has a fork") && !output.contains("intact"), "{output}");
        assert!(!output.contains("Gap"), "the bump skips no revision that existed: {output}");
    }
    assert_contains(&archive.utl(1, "export x"), "--generation");
    assert_contains(&archive.utl(0, &format!("export x --generation {}", ids[2])), "revision 7,");
    for id in ids {
        archive.utl(0, &format!("prune --generation {id} --yes"));
    }
    archive.utl(0, "verify");
    assert_contains(&archive.utl(0, "export x"), "revision 1000000004,");
}

#[test]
fn a_member_that_has_archived_warns_without_its_url() {
    let archive = Archive::local();
    let mut member = archive.run_member(&[]);
    wait_archived(&member);
    member.stop("TERM");
    let mut member = member.without("--backup-url");
    let warnings = [(); 2].map(|()| {
        member.run();
        member.stop("TERM");
        fs::remove_file(member.data.join("member/generations")).ok();
        member.log().contains("--backup-url is not set")
    });
    assert_eq!(warnings, [true, false]);
}

#[test]
fn prune_keeps_the_longest_recorded_retention() {
    let (archive, _) = three_generations();
    assert_contains(&archive.utl(0, "prune"), "Keeping 24h0m0s");
    let report = Report {
        identity: Identity { cluster: ClusterId(1), member: NodeId(0xab) },
        retention: Duration::from_secs(720 * 3600),
        index: Index(1),
        written_ms: 0,
        caught_up_ms: None,
    };
    let path = Path::new(&archive.url).join(Report::name(1));
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, report.encode(&Report::name(1))).unwrap();
    assert_contains(&archive.utl(0, "prune"), "Keeping 720h0m0s, the retention of member ab");
    fs::write(&path, "corrupted").unwrap();
    assert_contains(&archive.utl(1, "prune --yes"), "set --retention");
    assert_contains(&archive.utl(1, "verify"), "cannot read the member's report");
    assert_contains(&archive.utl(0, "prune --retention 0s --yes"), "Removed generation");
}

/// Serves a directory as a read-only bucket. `status` decides the response to each path.
fn serve(local: &Archive, mut status: impl FnMut(&str) -> u16 + Send + 'static) -> Archive {
    let (root, listener) = (PathBuf::from(&local.url), TcpListener::bind("127.0.0.1:0").unwrap());
    let variables = vec![
        ("AWS_ENDPOINT_URL", format!("http://{}", listener.local_addr().unwrap())),
        ("AWS_ACCESS_KEY_ID", "id".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", "key".to_owned()),
    ];
    let mut listing = "<ListBucketResult>".to_owned();
    for path in files(&root).into_keys().filter(|path| path.is_file()) {
        let (key, size) = (path.strip_prefix(&root).unwrap(), path.metadata().unwrap().len());
        write!(listing, "<Contents><Key>{}</Key><Size>{size}</Size>", key.display()).unwrap();
        listing += "<LastModified>2020-01-01T00:00:00Z</LastModified></Contents>";
    }
    listing += "</ListBucketResult>";
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request: String = lines.take_while(|line| !line.is_empty()).collect();
            let Some(path) = request.split(' ').nth(1) else { continue };
            let body = match path.strip_prefix("/b/").filter(|key| !key.contains('?')) {
                Some(key) => fs::read(root.join(key)).unwrap(),
                None => listing.clone().into_bytes(),
            };
            let head = format!(
                "HTTP/1.1 {} Status\r\nConnection: close\r\nETag: \"1\"\r\n\
                 Last-Modified: Wed, 01 Jan 2020 00:00:00 GMT\r\nContent-Length: {}\r\n\r\n",
                status(path),
                body.len()
            );
            stream.write_all(&[head.as_bytes(), &body].concat()).ok();
        }
    });
    Archive { url: "s3://b".to_owned(), variables, ..Archive::local() }
}

#[test]
fn an_export_retries_transient_errors_and_replaces_an_unreadable_object() {
    let (local, ids) = three_generations();
    let mut statuses = [503, 200, 500, 429, 200].into_iter().cycle();
    let output = serve(&local, move |_| statuses.next().unwrap()).utl(0, "export x");
    assert_contains(&output, "retrying");
    assert_contains(&output, "at revision 7");

    let deny = |part: String| serve(&local, move |it| if it.contains(&part) { 403 } else { 200 });
    assert_contains(&deny(format!("{}/base", ids[2])).utl(0, "export x"), "at revision 7");
    assert_contains(&deny(format!("{}/log", ids[2])).utl(1, "export x"), "within reach is 5");
    for status in [403, 404] {
        assert!(!serve(&local, move |_| status).utl(1, "export x").contains("retrying"));
    }
}
