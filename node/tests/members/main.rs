//! Integration tests that run the built binary, its clients and, for comparison, a real etcd.
//!
//! They form one test binary, so that their waits overlap. `common` has the shared helpers.
//!
//! | Modules | Subject |
//! |---|---|
//! | `single`, `cluster`, `leadership_transfer`, `startup_errors`, `metrics` | startup, operation and shutdown of one or three members |
//! | `greedy`, `memory`, `limits` | clients that use too many resources; configured limits |
//! | `scaling` | allocations that must not grow with the number of watchers or users |
//! | `prometheus`, `profile` | a real Prometheus, with etcd's dashboards and alerts; CPU profiles |
//! | `alerts`, `request_log`, `descriptors` | the packaged alert rules; `--log-requests`; running out of file descriptors |
//! | `discovery` | bootstrapping a cluster by discovery |
//! | `corruption_check`, `state_hashes` | members that differ are found, and healthy ones are not |
//! | `lost_directories`, `split_brain` | deleted and stale directories, and flags that would split a cluster |
//! | `peers` | the peer port and its connections |
//! | `membership`, `replacing` | adding, promoting, replacing and removing members, also as in old etcd guides |
//! | `turnover` | replacing every member of a cluster under load |
//! | `tls`, `options` | certificates; flags and configuration files written for etcd |
//! | `certificates` | a table of certificate chains, on every TLS endpoint and against etcd |
//! | `command_lines`, `log_lines` | command lines that Go's parsers accept; etcd's log lines that scripts wait for |
//! | `sockets`, `protocols` | Unix sockets and source addresses; less common features of HTTP and gRPC |
//! | `secrets` | key files in various encodings; errors that must not reveal a secret |
//! | `backup`, `restore` | restoring Quorate's backups in etcd, and the reverse |
//! | `file_systems`, `migration` | stray files, limited file systems and partial data directories; moving from and to etcd |
//! | `replay` | the conversion of etcd's WAL, compared with etcd's own recovery |
//! | `rolling_migration` | `--migrate-from-etcd` |
//! | `locks`, `locks_over_json` | the Lock and Election services, over gRPC and HTTP |
//! | `range_stream` | streamed ranges |
//! | `gateway` | JSON over HTTP, as `curl` and browsers send it |
//! | `origins` | the web pages that may use each port |
//! | `v2` | the v2 API, compared with etcd and used by its old client |
//! | `proxies`, `proxy_*` | the gateway and the gRPC proxy, including isolation between clients |
//! | `health`, `slow` | health probes; warnings about slow operations |
//! | `quota` | the storage quota and automatic compaction |
//! | `users` | authentication and permissions |
//! | `snapshot`, `lease`, `watch` | snapshots, leases and watches |
//! | `*_against_etcd` | comparisons with etcd's responses to the same requests |
//! | `ctl_*`, `etcdctl_*` | `quorate ctl` and `etcdctl`, on both servers |
//! | `etcd_client_crate*`, `python` | etcd's client libraries for Rust (feature `etcd-client`) and Python |
//! | `patroni` | a PostgreSQL failover managed by Patroni |
//!
//! Some tests need `etcd` and `etcdctl`, one needs `prometheus`, and two need etcd 3.5
//! (`common/etcd.rs`). Without these they print `SKIPPED` and pass, or fail if
//! `REQUIRE_ETCD=1` is set.
//!
//! `GENUINE_ETCD_36` names a directory with an `etcd` of 3.6 or later, for the one test in
//! `discovery` that needs it. That test runs with `--ignored`. The tests in `replay` also use it if
//! it is set.
//!
//! `TURNOVER_SECONDS=300` runs the load in `turnover` for five minutes instead of 15 s, and
//! `--nocapture` shows the results.

#![allow(clippy::unwrap_used, reason = "a helper of a test may panic as the test may")]

mod alerts;
mod archive;
mod archive_outages;
mod archive_reading;
mod archive_s3;
mod backup;
mod bad_disks;
mod bench;
mod blocked_logs;
mod certificates;
mod cluster;
mod command_lines;
mod common;
mod copies;
mod corruption_check;
mod ctl_against_etcd;
mod ctl_check;
mod ctl_cluster;
mod ctl_completion;
mod ctl_locks;
mod ctl_mirror;
mod ctl_revert;
mod ctl_revert_archive;
mod ctl_sessions;
mod ctl_status;
mod ctl_tls;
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
mod etcd_client_crate_examples;
#[cfg(feature = "etcd-client")]
mod etcd_client_crate_with_users;
mod etcdctl_urls;
mod etcdctl_with_users;
mod failover;
mod file_systems;
mod gateway;
mod gateway_against_etcd;
mod greedy;
mod hashkv_against_etcd;
mod health;
mod io_errors;
mod large_store;
mod leadership_transfer;
mod lease;
mod limits;
mod locks;
mod locks_over_json;
mod log_lines;
mod login_burst;
mod lost_directories;
mod membership;
mod memory;
mod metrics;
mod migration;
mod operations;
mod options;
mod origins;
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
mod quota;
mod range_stream;
mod remedies;
mod repair;
mod replacing;
mod replay;
mod request_log;
mod restore;
mod results;
mod rolling_migration;
mod salvage;
#[cfg(debug_assertions)] // Only these builds count allocations.
mod scaling;
mod secrets;
mod shutdown;
mod single;
mod slow;
mod slow_clients;
mod slow_links;
mod snapshot;
mod sockets;
mod split_brain;
mod stalled_clients;
mod startup_errors;
mod state_hashes;
mod systemd;
mod tls;
mod turnover;
mod ui;
mod users;
mod users_against_etcd;
mod v2;
mod watch;
mod watch_against_etcd;
