//! Sends the same random requests to the JSON gateways of Quorate and etcd, and compares the
//! responses.
//!
//! Quorate follows etcd 3.6. Against an older etcd, the test omits input that is parsed differently
//! (malformed JSON, `5.0`, unpadded base64), and normalizes one HTTP status.

use quorate_core::random::Random;
use serde_json::{Map, Value, json};

use crate::common::etcd::Release;
use crate::common::{Server, http_post};

/// Base64-encoded keys.
const KEYS: [&str; 6] = ["YQ==", "Yg==", "Yw==", "ZMOp", "azE=", "/w=="];
const LEASES: [i64; 3] = [7, 8, 9];

/// A field's name, its odds of being present (one in n), and the generator of its value.
type FieldSpec<'a> = (&'a str, usize, &'a dyn Fn(&mut Generator) -> Value);

/// Generates random requests.
struct Generator {
    random: Random,
    /// Whether etcd is 3.6 or later.
    is_3_6: bool,
    /// The newest revision.
    revision: i64,
}

impl Generator {
    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.random.below(bound as u64)).unwrap()
    }

    fn one_in(&mut self, odds: usize) -> bool {
        self.below(odds) == 0
    }

    fn choose<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }

    fn number(&mut self, number: i64) -> Value {
        match self.below(20) {
            0 if self.is_3_6 => json!(format!("{number}.0")),
            1..10 => json!(number),
            _ => json!(number.to_string()),
        }
    }

    fn key(&mut self) -> Value {
        let key = self.choose(&KEYS);
        let is_unpadded = self.is_3_6 && self.one_in(8);
        json!(if is_unpadded { key.trim_end_matches('=') } else { key })
    }

    fn name(&mut self, names: &[&str]) -> Value {
        let index = self.below(names.len());
        if self.one_in(3) { json!(index) } else { json!(names[index]) }
    }

    /// Generates an object with some of these fields, each in snake or camel case.
    fn object(&mut self, fields: &[FieldSpec<'_>]) -> Value {
        let mut object = Map::new();
        for (name, odds, value) in fields {
            if self.one_in(*odds) {
                let is_camel = self.one_in(2);
                let name = if is_camel { camel(name) } else { (*name).to_owned() };
                object.insert(name, value(self));
            }
        }
        if self.one_in(20) {
            object.insert("unknown".to_owned(), json!([{ "a": null }, 1.5]));
        }
        Value::Object(object)
    }

    fn range(&mut self) -> Value {
        let mut range = self.object(&[
            ("key", 1, &Self::key),
            ("range_end", 2, &|generator| {
                if generator.one_in(2) { json!("AA==") } else { generator.key() }
            }),
            ("limit", 4, &|generator| generator.number(2)),
            ("revision", 4, &|generator| {
                let revision = generator.revision + generator.choose(&[-3, 0, 5]);
                generator.number(revision.max(0))
            }),
            ("sort_order", 3, &|generator| generator.name(&["NONE", "ASCEND", "DESCEND"])),
            ("sort_target", 3, &|generator| {
                generator.name(&["KEY", "VERSION", "CREATE", "MOD", "VALUE"])
            }),
            ("serializable", 4, &|generator| json!(generator.one_in(2))),
            ("count_only", 9, &|_| json!(true)),
            ("min_mod_revision", 9, &|generator| generator.number(3)),
        ]);
        // Without an order, etcd limits before it sorts (KV-14).
        let field = |name: &str| range.get(name).or_else(|| range.get(camel(name)));
        let is_ordered = field("sort_order").is_some_and(|order| {
            [json!("ASCEND"), json!("DESCEND"), json!(1), json!(2)].contains(order)
        });
        if field("sort_target").is_some() && !is_ordered {
            range.as_object_mut().unwrap().remove("limit");
        }
        range
    }

    fn put(&mut self) -> Value {
        self.object(&[
            ("key", 1, &Self::key),
            ("value", 2, &Self::key),
            ("lease", 8, &|generator| {
                let lease = generator.choose(&LEASES);
                generator.number(lease)
            }),
            ("prev_kv", 3, &|_| json!(true)),
            ("ignore_value", 20, &|_| json!(true)),
        ])
    }

    fn delete(&mut self) -> Value {
        self.object(&[
            ("key", 1, &Self::key),
            ("range_end", 5, &Self::key),
            ("prev_kv", 2, &|_| json!(true)),
        ])
    }

    fn compare(&mut self) -> Value {
        let target = self.below(4);
        let names = ["version", "create_revision", "mod_revision", "value"];
        self.object(&[
            ("key", 1, &Self::key),
            ("result", 2, &|generator| generator.name(&["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])),
            ("target", 1, &|_| json!(["VERSION", "CREATE", "MOD", "VALUE"][target])),
            (names[target], 1, &|generator| {
                if target == 3 { generator.key() } else { generator.number(2) }
            }),
        ])
    }

    fn operation(&mut self) -> Value {
        match self.below(3) {
            0 => self.object(&[("request_range", 1, &|generator| {
                let mut range = generator.range();
                // Given both a future revision and an invalid put, etcd 3.4 reports a different
                // error.
                range.as_object_mut().unwrap().remove("revision");
                range
            })]),
            1 => self.object(&[("request_put", 1, &Self::put)]),
            _ => self.object(&[("request_delete_range", 1, &Self::delete)]),
        }
    }

    fn list(&mut self, item: impl Fn(&mut Self) -> Value) -> Value {
        (0..self.below(3)).map(|_| item(self)).collect()
    }

    /// Generates a path and a request body.
    fn request(&mut self) -> (&'static str, String) {
        let lease = |generator: &mut Self| {
            let lease = generator.choose(&LEASES);
            generator.number(lease)
        };
        let role = |generator: &mut Self| json!(generator.choose(&["reader", "\"é\n\u{1}"]));
        let (path, body) = match self.below(24) {
            0..6 => ("kv/range", self.range()),
            6..12 => ("kv/put", self.put()),
            12..14 => ("kv/deleterange", self.delete()),
            14..18 => {
                let compare = |generator: &mut Self| generator.list(Self::compare);
                let list = |generator: &mut Self| generator.list(Self::operation);
                let lists: [FieldSpec<'_>; 3] =
                    [("compare", 2, &compare), ("success", 1, &list), ("failure", 2, &list)];
                ("kv/txn", self.object(&lists))
            }
            18 => {
                let ttl = |generator: &mut Self| generator.number(1000);
                ("lease/grant", self.object(&[("ID", 1, &lease), ("TTL", 1, &ttl)]))
            }
            19 => ("kv/lease/revoke", self.object(&[("ID", 1, &lease)])),
            20 => ("lease/keepalive", self.object(&[("ID", 1, &lease)])),
            21 => ("auth/role/add", self.object(&[("name", 1, &role)])),
            22 => ("auth/role/list", json!({})),
            _ => ("auth/role/get", self.object(&[("role", 1, &role)])),
        };
        let text = body.to_string();
        // Corruption can produce a valid empty body, and a lease without an ID gets a random one.
        let may_break = !["lease/keepalive", "lease/grant"].contains(&path);
        let breaks = self.is_3_6 && may_break && self.one_in(12);
        (path, if breaks { self.corrupt(&text) } else { text })
    }

    fn corrupt(&mut self, text: &str) -> String {
        let mut chars: Vec<char> = text.chars().collect();
        let index = self.below(chars.len());
        match self.below(3) {
            0 => chars.truncate(index),
            1 => drop(chars.remove(index)),
            _ => chars.insert(index, self.choose(&['{', ']', '"', ',', ':', '0', '-', ' '])),
        }
        chars.into_iter().collect()
    }
}

fn camel(name: &str) -> String {
    let mut parts = name.split('_');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |name, part| format!("{name}{}{}", part[..1].to_uppercase(), &part[1..]))
}

/// Removes the header fields that differ between clusters.
pub(crate) fn without_cluster_fields(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let cluster_specific = ["cluster_id", "member_id", "raft_term"];
            let fields =
                fields.into_iter().filter(|(name, _)| !cluster_specific.contains(&name.as_str()));
            fields.map(|(name, value)| (name, without_cluster_fields(value))).collect()
        }
        Value::Array(list) => list.into_iter().map(without_cluster_fields).collect(),
        other => other,
    }
}

/// Reduces a response to its comparable parts. The wording of parse errors may differ.
fn normalize((status, text): (u16, String)) -> (u16, Value) {
    let mut value = without_cluster_fields(
        serde_json::from_str(&text).unwrap_or_else(|_| panic!("no JSON: {text}")),
    );
    let Some(code) = value.get("code") else { return (status, value) };
    let text =
        value["message"].as_str().filter(|text| text.starts_with("etcdserver")).map(str::to_owned);
    value = json!([code, text]);
    // Before 3.6, etcd maps a failed precondition to 412.
    (if status == 412 { 400 } else { status }, value)
}

#[test]
fn random_requests_get_the_same_responses_as_from_etcd() {
    compare_random_requests(600);
}

#[test]
#[ignore = "long: run `make test-long`"]
fn random_requests_get_the_same_responses_as_from_etcd_at_length() {
    compare_random_requests(2500);
}

fn compare_random_requests(requests: usize) {
    let Some(release) = Release::installed("gateway_against_etcd") else { return };
    let mut ours = Server::single();
    ours.run();
    let mut theirs = Server::single().into_program(&release.server);
    theirs.start();
    let version = crate::common::wait("etcd", || theirs.try_get("/version").ok());
    let is_3_6 = !["3.4.", "3.5."].iter().any(|old| version.1.contains(&format!("\"{old}")));
    crate::common::wait("etcd", || theirs.get("/health").1.contains("true").then_some(()));

    let mut generator = Generator { random: Random::new(2500), is_3_6, revision: 1 };
    let mut successes = 0;
    for number in 0..requests {
        let (path, body) = generator.request();
        let path = format!("/v3/{path}");
        let [our, their] =
            [&ours, &theirs].map(|it| normalize(http_post(&it.client_url, &path, &body)));
        assert_eq!(our, their, "request {number}: {path} {body}");
        successes += usize::from(our.0 == 200);
        let revision = our.1["header"]["revision"].as_str();
        generator.revision =
            revision.map_or(generator.revision, |revision| revision.parse().unwrap());
    }
    assert!((requests / 2..requests).contains(&successes), "{successes} of them were good");
}
