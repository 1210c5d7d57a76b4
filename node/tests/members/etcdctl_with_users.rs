//! The real `etcdctl` over mTLS as a restricted user: password and certificate authentication,
//! permissions, and member restarts.

use std::process::Stdio;

use rcgen::DnType;

use crate::common::etcd;
use crate::common::secured::Secured;
use crate::common::session::Stream;
use crate::common::tls::params;

const ETCDCTL: [&str; 1] = ["etcdctl"];
const BY_PASSWORD: (Option<&str>, &str) = (Some("program"), "--user ann:ann's ");
const BY_CERTIFICATE: (Option<&str>, &str) = (Some("ann"), "");

/// The name of a client certificate, and the authentication flags.
type Credentials = (Option<&'static str>, &'static str);

impl Secured {
    fn etcdctl(&self, (certificate, flags): Credentials, line: &str) -> (Option<i32>, String) {
        self.ca.ctl(&ETCDCTL, &self.url(0), certificate, &format!("{flags}{line}"))
    }

    /// Starts a long-running etcdctl command.
    fn stream(&self, (certificate, flags): Credentials, line: &str) -> Stream {
        let line = format!("{flags}{line}");
        let mut command = self.ca.command(&ETCDCTL, &self.url(0), certificate, &line);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Stream::new(command.spawn().unwrap(), &line)
    }
}

#[test]
fn permissions_are_enforced_for_etcdctl() {
    if !etcd::is_installed("permissions_are_enforced_for_etcdctl") {
        return;
    }
    Secured::each("permissions_are_enforced_for_etcdctl").for_each(check_permissions);
}

/// Checks that the last of several common names is the user, and that certificates identify no user
/// without `--client-cert-auth`.
fn check_certificate_users(mut secured: Secured) {
    let mut two_names = params("root", &[]);
    two_names.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "ann");
    secured.ca.issue_as("two", two_names);
    assert_eq!(secured.etcdctl((Some("two"), ""), "get a/1").0, Some(0));
    assert!(secured.etcdctl((Some("two"), ""), "get z").1.contains("permission denied"));

    let mut member = secured.members.remove(0).without("--client-cert-auth");
    member.kill();
    member.run();
    secured.members.insert(0, member);
    let (_, text) = secured.etcdctl(BY_CERTIFICATE, "get a/1");
    assert!(text.contains("user name is empty"), "{text}");
    assert_eq!(secured.etcdctl(BY_PASSWORD, "get a/1").0, Some(0));
}

fn check_permissions(mut secured: Secured) {
    for ann in [BY_PASSWORD, BY_CERTIFICATE] {
        assert_eq!(secured.etcdctl(ann, "put a/1 one"), (Some(0), "OK\n".to_owned()), "{ann:?}");
        let got = secured.etcdctl(ann, "get --prefix a/ --print-value-only");
        assert_eq!(got, (Some(0), "one\n".to_owned()));
    }
    for (credentials, line, error) in [
        (BY_PASSWORD, "get z", "permission denied"),
        (BY_CERTIFICATE, "get z", "permission denied"),
        (BY_CERTIFICATE, "get --prefix a", "permission denied"),
        (BY_PASSWORD, "put b 1", "permission denied"),
        (BY_PASSWORD, "user list", "permission denied"),
        (BY_CERTIFICATE, "auth disable", "permission denied"),
        // This certificate's common name is not a user.
        ((Some("program"), ""), "get a/1", "permission denied"),
        ((Some("program"), "--user ann:wrong "), "get a/1", "invalid user ID or password"),
        ((None, "--user ann:ann's "), "get a/1", ""),
    ] {
        let (code, text) = secured.etcdctl(credentials, line);
        assert!(code != Some(0) && text.contains(error), "{credentials:?} {line}: {text}");
    }
    std::thread::scope(|threads| {
        for ann in [BY_PASSWORD, BY_CERTIFICATE] {
            let secured = &secured;
            threads.spawn(move || sessions(secured, ann));
        }
    });
    assert_eq!(secured.etcdctl(BY_CERTIFICATE, "put a/now before").0, Some(0));
    let mut watches = [BY_PASSWORD, BY_CERTIFICATE].map(|ann| {
        let mut watch = secured.stream(ann, "watch a/now --rev 1");
        assert_eq!(watch.next_lines(3)[2], "before\n");
        watch
    });
    // The restarted member may be the leader, and the issuer of the tokens.
    secured.members[0].stop("TERM");
    secured.members[0].run();
    assert_eq!(secured.etcdctl(BY_CERTIFICATE, "put a/now after").0, Some(0));
    // At shutdown, etcd 3.4 closes some TLS streams with a bare "200 OK", which its client treats
    // as the end of the watch.
    for watch in watches.iter_mut().filter(|_| !secured.is_etcd) {
        assert_eq!(watch.next_lines(3)[2], "after\n");
    }
    for ann in [BY_PASSWORD, BY_CERTIFICATE] {
        let got = secured.etcdctl(ann, "get a/1 --print-value-only");
        assert_eq!(got, (Some(0), "one\n".to_owned()));
        assert_ne!(secured.etcdctl(ann, "get z").0, Some(0));
    }
    check_certificate_users(secured);
}

/// Checks watches, leases, locks, elections and transactions as this user.
fn sessions(secured: &Secured, ann: Credentials) {
    let ctl = |line: &str| {
        let (code, text) = secured.etcdctl(ann, line);
        assert_eq!(code, Some(0), "{ann:?} {line}: {text}");
        text
    };
    let prefix = format!("a/{}", ann.0.unwrap());
    ctl(&format!("put {prefix}/w 1"));
    let mut watch = secured.stream(ann, &format!("watch --prefix {prefix} --rev 1"));
    assert_eq!(watch.next_lines(3)[2], "1\n");
    ctl(&format!("put {prefix}/w 2"));
    assert_eq!(watch.next_lines(3)[2], "2\n");

    let granted = ctl("lease grant 60");
    let lease = granted.split(' ').nth(1).unwrap();
    ctl(&format!("put {prefix}/leased 1 --lease {lease}"));
    let mut kept = secured.stream(ann, &format!("lease keep-alive {lease}"));
    assert_eq!(kept.next_lines(1), [format!("lease {lease} keepalived with TTL(60)\n")]);
    ctl(&format!("lease revoke {lease}"));
    assert_eq!(ctl(&format!("get {prefix}/leased")), "");

    let mut first = secured.stream(ann, &format!("lock {prefix}/lock --ttl 2"));
    assert!(first.next_lines(1)[0].starts_with(&prefix));
    let mut second = secured.stream(ann, &format!("lock {prefix}/lock --ttl 2 echo held"));
    assert!(second.is_silent());
    drop(first);
    assert_eq!(second.next_lines(1), ["held\n"]);
    let mut elected = secured.stream(ann, &format!("elect {prefix}/leader ann"));
    assert_eq!(elected.next_lines(2)[1], "ann\n");

    let mut txn = secured.stream(ann, "txn");
    for line in ["value(\"a/1\") = \"one\"", "", "put a/2 two", "get a/2", "", "", ""] {
        txn.type_line(line);
    }
    assert_eq!(txn.next_lines(6), ["SUCCESS\n", "\n", "OK\n", "\n", "a/2\n", "two\n"]);
}
