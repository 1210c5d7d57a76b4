//! Real members: processes of the built binary, their clients, and a genuine etcd beside them.
//!
//! One binary, so that the tests, which mostly wait, wait together. `common` is what they share.
//!
//! | files | what they attack |
//! |---|---|
//! | `single`, `cluster`, `handover`, `refusals`, `metrics` | a member, three of them, their starts and ends |
//! | `greedy`, `memory`, `limits` | clients that take more than their share, of everything and of memory; limits that were set |
//! | `prometheus`, `profile` | a genuine Prometheus, with dashboards and alerts for etcd; profiles |
//! | `alerts`, `request_log`, `descriptors` | the packaged alert rules; `--log-requests`; running out of file descriptors |
//! | `discovery` | members that find each other before there is a cluster |
//! | `peers` | the port of members, and their connections |
//! | `membership`, `replacing` | members that are added, promoted, replaced and removed; the same as old guides to etcd tell it |
//! | `turnover` | a cluster under load, each of whose members is replaced |
//! | `tls`, `options` | certificates; flags and files that were written for etcd |
//! | `certificates` | a table of certificate chains, on every TLS endpoint and against etcd |
//! | `command_lines`, `log_lines` | command lines that Go's parsers accept; etcd's log lines that scripts wait for |
//! | `sockets`, `protocols` | Unix sockets and source addresses; less common features of HTTP and gRPC |
//! | `secrets` | key files as people save them; errors that must not reveal a secret |
//! | `backup`, `restore` | backups, and a genuine etcd that goes on from them; the same the other way |
//! | `file_systems`, `migration` | stray files, limited file systems and partial data directories; moving from and to etcd |
//! | `replay` | the conversion of etcd's WAL, compared with etcd's own recovery |
//! | `rolling_migration` | `--migrate-from-etcd` |
//! | `locks`, `locks_over_json` | the services Lock and Election, over gRPC and over HTTP |
//! | `range_stream` | ranges that are read page by page |
//! | `gateway` | JSON over HTTP, as `curl` and browsers send it |
//! | `v2` | version 2 of the API, beside a genuine etcd and with its old client |
//! | `proxies`, `proxy_*` | the gateway and the gRPC proxy; its clients that do harm to nobody else |
//! | `health`, `slow` | what probes ask; what the log says about things that take too long |
//! | `room` | members without room, and history that goes by itself |
//! | `users` | who may do what, and how users log in |
//! | `snapshot`, `lease`, `watch` | one part of the key space each |
//! | `gateway_against_etcd`, `hashkv_against_etcd`, `users_against_etcd`, `watch_against_etcd` | the answers of a genuine etcd to the same requests |
//! | `ctl_*`, `etcdctl_*` | `quorate ctl` and `etcdctl`, on both servers |
//! | `etcd_client_crate*`, `python` | programs that were written for etcd, in Rust (feature `etcd-client`) and in Python |
//! | `patroni` | two PostgreSQL servers that Patroni keeps, one of which fails |
//!
//! Some of them need `etcd` and `etcdctl` on the machine, one `prometheus`, and two an etcd 3.5
//! (`common/etcd.rs`). Without these they print `SKIPPED` and pass, unless `REQUIRE_ETCD=1` is in the
//! environment: then they fail.
//!
//! `GENUINE_ETCD_36` names a directory with an `etcd` of 3.6 or later, for the one test in `discovery` that
//! needs it. That test runs with `--ignored`. The tests in `replay` also use it if it is set.
//!
//! `TURNOVER_SECONDS=300` makes `turnover` keep up its load for five minutes instead of 15 s, and
//! `--nocapture` shows what came of it.

#![allow(clippy::unwrap_used, reason = "a helper of a test may panic as the test may")]

mod alerts;
mod backup;
mod bad_disks;
mod certificates;
mod cluster;
mod command_lines;
mod common;
mod comparison;
mod copies;
mod ctl_against_etcd;
mod ctl_check;
mod ctl_cluster;
mod ctl_completion;
mod ctl_locks;
mod ctl_mirror;
mod ctl_sessions;
mod ctl_usage;
mod ctl_users;
mod ctl_watch;
#[cfg(target_os = "linux")]
mod descriptors;
mod directories;
mod discovery;
mod downgrade;
#[cfg(feature = "etcd-client")]
mod etcd_client_crate;
#[cfg(feature = "etcd-client")]
mod etcd_client_crate_with_users;
mod etcdctl_urls;
mod etcdctl_with_users;
mod failover;
mod file_systems;
mod gateway;
mod gateway_against_etcd;
mod greedy;
mod handover;
mod hashkv_against_etcd;
mod health;
mod io_errors;
mod large_store;
mod lease;
mod limits;
mod locks;
mod locks_over_json;
mod log_lines;
mod login_burst;
mod membership;
mod memory;
mod metrics;
mod migration;
mod operations;
mod options;
mod patroni;
mod peers;
mod profile;
mod prometheus;
mod protocols;
mod proxies;
mod proxy_auth;
mod proxy_greedy;
mod proxy_restart;
mod python;
mod range_stream;
mod refusals;
mod remedies;
mod repair;
mod replacing;
mod replay;
mod request_log;
mod restore;
mod results;
mod rolling_migration;
mod room;
mod salvage;
mod secrets;
mod shutdown;
mod single;
mod slow;
mod snapshot;
mod sockets;
mod split_brain;
mod stalled_clients;
mod systemd;
mod tls;
mod turnover;
mod users;
mod users_against_etcd;
mod v2;
mod watch;
mod watch_against_etcd;
