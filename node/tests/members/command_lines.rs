//! Command lines that Go's parsers accept, in every subcommand.

use crate::common::etcd::free_address;
use crate::common::front::ProxyProcess;
use crate::common::{Client, Server, quorate, run_to_exit};

/// Runs a command line that must succeed, and returns its output.
fn run(line: &str) -> String {
    let mut command = quorate();
    command.args(line.split(' '));
    let (code, text) = run_to_exit(command);
    assert_eq!(code, Some(0), "{line}: {text}");
    text
}

#[test]
fn the_server_reads_values_as_go_does() {
    let flags = ["-initial-cluster-token", "-x", "-v", "--snapshot-count", "0x10"];
    let mut server = flags.into_iter().fold(Server::single(), Server::with);
    let mut command = server.command();
    command.env("ETCD_MAX_REQUEST_BYTES", "2_000_000").arg("--version=false");
    command.args(["--feature-gates=SetMemberLocalAddr=true", "--feature-gates=AllAlpha=false"]);
    server.run_command(command);
    for part in ["snapshot-count=16 ", "max-request-bytes=2000000", "local address 127.0.0.1"] {
        assert!(server.log().contains(part), "{part}");
    }
    assert_eq!(run("-version=true"), run("--version"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flags_may_precede_the_subcommand() {
    let mut server = Server::single();
    server.run();
    let port = server.client_url.rsplit(':').next().unwrap();
    for what in ["gateway", "grpc-proxy"] {
        let (mut command, address) = (quorate(), free_address());
        // Repeated lists accumulate, so the unreachable endpoint does not replace the member.
        command.args([what, "--endpoints", &format!("\":{port}\""), "--listen-addr", &address]);
        command.args(["start", "--endpoints=127.0.0.1:1", "--insecure-discovery", "true"]);
        let front = ProxyProcess::run(command, address);
        Client::connect(&front.url()).await.put("k", what).await.unwrap();
    }
    let directory = tempfile::tempdir().unwrap();
    let [backup, restored] = ["backup.db", "restored"].map(|name| directory.path().join(name));
    let (file, data_dir) = (backup.display(), restored.display());
    let options = "--command-timeout=30s --max-recv-bytes=100_000_000";
    run(&format!("ctl {options} --endpoints http://:{port}/v3 snapshot save {file}"));
    run(&format!(
        "utl --data-dir {data_dir} --wal-dir= snapshot --skip-hash-check=1 --timeout 5s restore {file}"
    ));
    assert!(restored.join("member/store").is_dir());
    assert!(run(&format!("utl --rev 0x2 -w json hashkv {file}")).contains(r#""hashRevision":2"#));
    run(&format!("bench --endpoints 127.0.0.1:{port} --total 0x2 --clients 1 --conns 1 put"));
}

/// The last word of each line in a script with Windows line endings has a carriage return.
#[test]
fn a_path_or_name_with_a_carriage_return_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    for line in [
        "--data-dir data",
        "grpc-proxy start --listen-addr=invalid --namespace app/",
        "utl snapshot restore backup.db --data-dir data",
        "ctl snapshot restore backup.db --wal-dir wal",
        "ctl --endpoints=127.0.0.1:1 snapshot save backup.db",
    ] {
        let mut command = quorate();
        command.current_dir(&directory).args(format!("{line}\r").split(' '));
        let (code, text) = run_to_exit(command);
        assert!(code != Some(0) && text.contains(r"control character '\r'"), "{line}: {text}");
    }
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
}
