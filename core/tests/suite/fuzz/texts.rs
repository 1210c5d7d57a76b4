//! Fuzzes small text formats: the identity file ([`Roster`]), file names, discovery entries,
//! versions and v2 paths.

use quorate_core::discovery::{
    Entry, Input, Output, Registration, RegistryRequest, RegistryResponse,
};
use quorate_core::snap::SnapshotFiles;
use quorate_core::startup::{self, Incarnation, Roster};
use quorate_core::store::v2_path;
use quorate_core::types::Ticks;
use quorate_core::version::Release;
use quorate_core::wal::{Layout, ReadDisk, owner, recover};
use quorate_fuzz::fuzz::Fuzz;
use quorate_testkit::wal::disk::Disk;

fn read(text: &[u8]) -> Result<Option<Roster>, String> {
    let mut disk = Disk::default();
    disk.replace(startup::FILE, text.to_vec());
    startup::read(&disk)
}

fn serialize(roster: &Roster) -> Vec<u8> {
    let mut disk = Disk::default();
    disk.run_all(&roster.save());
    disk.read(startup::FILE).unwrap().into()
}

/// Replaces the checksum line with a valid one.
fn with_valid_checksum(text: &[u8]) -> Vec<u8> {
    let words = b"\nchecksum ";
    let end = text.windows(words.len()).rposition(|part| part == words).unwrap_or(text.len());
    let sum = format!("{:x}\n", crc32c::crc32c(&text[..end]));
    [&text[..end], words, sum.as_bytes()].concat()
}

#[test]
fn fuzz_identity() {
    let mut roster = Roster::new(Incarnation(0x5f3a));
    let mut seeds = vec![serialize(&roster)];
    // Simulate three restarts.
    let wal_has_votes = Some(true);
    for token in 1..4 {
        roster = Roster::start(Some(roster), wal_has_votes, Incarnation(0), token).unwrap();
        seeds.push(serialize(&roster));
    }
    // The last line is unknown to this release.
    seeds.push(
        b"quorate identity 1\nown 5f3a 7 91 joined\nearlier 4d02 0 77b1\n\
          member 8e9e 77b1 3 4d02 founder joined\nmember 1 2 3 4\nnews of a later release"
            .to_vec(),
    );
    let words = ["\nown ", "\nearlier ", "\nmember ", " joined", " founder", "ffffffffffffffff"];
    Fuzz::new("identity").seeds(seeds).words(words).run(|text| {
        let _ = read(text);
        if let Ok(Some(roster)) = read(&with_valid_checksum(text)) {
            assert_eq!(read(&serialize(&roster)), Ok(Some(roster)));
        }
    });
}

#[test]
fn fuzz_names() {
    let seeds = [
        "0000000000000001.wal\n0000000000000002.wal\n0000000000000003.tmp\npromised.wal",
        "lost+found\nsnap\nidentity\nLOCK",
        "0000000000000028-0000000000000005.snap\n0000000000000028-0000000000000005.part",
    ];
    let words = [".wal", ".tmp", ".snap", "0000000000000000", "ffffffffffffffff", "\n"];
    Fuzz::new("names").seeds(seeds).words(words).run(|text| {
        let mut disk = Disk::default();
        for name in String::from_utf8_lossy(text).lines() {
            disk.replace(name, Vec::new());
        }
        let _ = owner(&disk);
        let _ = recover(&disk, Layout { segment_size: 4096 });
        let _ = SnapshotFiles::open(&disk);
    });
}

/// The first line of the input is the cluster size, and the others are registry entries.
#[test]
fn fuzz_registry() {
    let seeds = [
        "3\n1 one one=http://one:1\n2 two two=http://two:1,two=http://two:2\n3 own own=http://own:1",
        "1\n1 own own=http://own:1",
        "2\n1 other own=http://other:1\n2 own own=http://own:1",
    ];
    Fuzz::new("registry").seeds(seeds).words(["own=", "http://", ",", "\n"]).run(|text| {
        let text = String::from_utf8_lossy(text);
        let (size, lines) = text.split_once('\n').unwrap_or((&text, ""));
        let entry = |line: &str| {
            let mut words = line.splitn(3, ' ');
            let created = words.next()?.parse().ok()?;
            Some(Entry { created, id: words.next()?.into(), value: words.next()?.into() })
        };
        let entries: Vec<Entry> = lines.lines().filter_map(entry).collect();
        let (own, value) = ("own".into(), "own=http://own:1".into());
        let (mut member, mut out) = (Registration::new(own, value, Ticks(500)), Vec::new());
        member.step(Input::Tick(Ticks(1)), &mut out);
        // The registry never changes, so the member may poll forever.
        for _ in 0..10 {
            let Some(Output::Ask(number, request)) = out.pop() else { return };
            let response = match request {
                RegistryRequest::Size => RegistryResponse::Size(Some(size.to_owned())),
                RegistryRequest::Entries => RegistryResponse::Entries(entries.clone(), 9),
                RegistryRequest::Register(_) => RegistryResponse::Registered,
                RegistryRequest::Changes(_) => RegistryResponse::Changed,
            };
            member.step(Input::Answered(number, response), &mut out);
        }
    });
}

#[test]
fn fuzz_versions() {
    let seeds = ["3.5", "3.5.0", "3.5.0-rc.1+build", "18446744073709551615.0"];
    Fuzz::new("versions").seeds(seeds).words(["3", ".", "-", "+"]).run(|text| {
        if let Some(release) = Release::parse(&String::from_utf8_lossy(text)) {
            assert_eq!(Release::parse(&release.to_string()), Some(release));
            assert_eq!(Release::parse(&release.to_semver()), Some(release));
        }
    });
}

#[test]
fn fuzz_v2_paths() {
    Fuzz::new("v2-paths").seeds(["/a/b", "a//b/./../c"]).words(["/", ".", "..", "//"]).run(
        |text| {
            let path = v2_path(&String::from_utf8_lossy(text));
            assert!(path.starts_with('/'));
            assert_eq!(v2_path(&path), path);
        },
    );
}
