//! `status`: collects the members' views, and prints the core's diagnosis.
//!
//! Each view names further members, which may be on the other side of a network partition. Only
//! `--endpoints` get a password or a token, because any member can advertise any URL.

mod query;

use std::collections::btree_map::{BTreeMap, Entry};
use std::io::Write;
use std::time::Duration;

use anstream::{AutoStream, ColorChoice};
use clap::builder::styling::{AnsiColor, Style};
use quorate_client::client::dial_target;
use quorate_client::credentials::Login;
use quorate_client::failure::{Exit, Failure};
use quorate_common::diagnosis::{TITLES, cells, to_json};
use quorate_common::to_stderr;
use quorate_core::api::diagnosispb::View;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::diagnosis::{Diagnosis, Kind, Problem, Subject, Writes, diagnose};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::{Instant, timeout_at};

use self::query::{Event, Query};
use super::print::Printer;
use super::settings::Settings;
use crate::output::{Format, render_table};

/// With the startup of the process, the command responds within 3 s.
const TIMEOUT: Duration = Duration::from_millis(2500);
const MAX_ADVERTISED_URLS: usize = 64;
const DEGRADED: u8 = 8;
const UNAVAILABLE: u8 = 9;

/// `status`
pub(crate) async fn status(
    args: &[Vec<u8>],
    settings: &Settings,
    printer: &mut Printer<impl Write>,
) -> Result<(), Failure> {
    if !args.is_empty() {
        return Err(Failure::new(Exit::Arguments, "status command accepts no arguments"));
    }
    let render: fn(&Diagnosis) -> String = match settings.format {
        Format::Simple => |diagnosis| report(diagnosis, &columns(diagnosis)),
        Format::Table => |diagnosis| {
            let table = render_table(TITLES, diagnosis.members.iter().map(cells));
            report(diagnosis, &String::from_utf8_lossy(&table))
        },
        Format::Json => |diagnosis| to_json(diagnosis).to_string(),
        Format::Fields | Format::Protobuf => {
            return Err(Failure::new(Exit::Feature, "status supports -w simple, table and json"));
        }
    };
    let sources = Sources::collect(settings, MAX_ADVERTISED_URLS).await?;
    let mut diagnosis = diagnose(&sources.views()?);
    diagnosis.problems.extend(sources.tls_problems());
    printer.line(&render(&diagnosis))?;
    sources.warn(&diagnosis);
    match diagnosis.writes {
        Writes::Available { .. } if diagnosis.problems.is_empty() => Ok(()),
        Writes::Available { .. } => Err(Failure::silent(Exit::Program(DEGRADED))),
        Writes::Unavailable | Writes::Unknown => Err(Failure::silent(Exit::Program(UNAVAILABLE))),
    }
}

/// Returns the members with client URLs that the endpoints know, even before they are ready.
pub(crate) async fn known_members(settings: &Settings) -> Option<Vec<Member>> {
    let views = Sources::collect(settings, 0).await.ok()?.views().ok()?;
    let mut lists = views.into_iter().map(|view| view.members);
    lists.find(|members| members.iter().any(|member| !member.client_ur_ls.is_empty()))
}

/// The queried members, by address.
#[derive(Default)]
struct Sources(BTreeMap<String, Source>);

#[derive(Default)]
struct Source {
    /// The member that advertises this address, or `None` for one of `--endpoints`.
    advertiser: Option<u64>,
    view: Option<View>,
    result: Option<Result<(), String>>,
}

impl Sources {
    async fn collect(settings: &Settings, max_advertised: usize) -> Result<Self, Failure> {
        let login = match &settings.login {
            Some(login) if login.ask_password()? => Some(login),
            Some(_) | None => None,
        };
        let limit = if settings.is_timeout_given { settings.command_timeout } else { TIMEOUT };
        let (mut sources, deadline) = (Self::default(), Instant::now() + limit);
        let (sender, mut events) = unbounded_channel();
        for endpoint in &settings.endpoints {
            sources.start(endpoint, (None, login), settings, &sender)?;
        }
        while !sources.is_complete()
            && let Ok(Some((address, event))) = timeout_at(deadline, events.recv()).await
        {
            let source = sources.0.entry(address).or_default();
            let view = match event {
                Event::View(mut view) => {
                    // With etcd's API, the member list follows in a second view.
                    if let Some(earlier) = source.view.take_if(|_| view.members.is_empty()) {
                        view.members = earlier.members;
                    }
                    source.view.insert(view)
                }
                Event::Done(result) => {
                    source.result = Some(result);
                    continue;
                }
            };
            let members =
                if source.advertiser.is_none() { view.members.clone() } else { Vec::new() };
            let urls = members.iter().flat_map(|it| it.client_ur_ls.iter().map(|url| (it.id, url)));
            for (id, url) in urls.take(max_advertised) {
                // An unusable URL only leaves that member without a view.
                let _ = sources.start(url, (Some(id), None), settings, &sender);
            }
        }
        Ok(sources)
    }

    fn start(
        &mut self,
        endpoint: &str,
        (advertiser, login): (Option<u64>, Option<&Login>),
        settings: &Settings,
        events: &UnboundedSender<(String, Event)>,
    ) -> Result<(), Failure> {
        let target = dial_target(endpoint, settings, b"h2")?;
        if let Entry::Vacant(entry) = self.0.entry(target.to_string()) {
            let endpoint = quorate_client::client::endpoint(endpoint, &target, settings)?;
            let (login, events) = (login.cloned(), events.clone());
            tokio::spawn(Query { target, endpoint, login, events }.run());
            entry.insert(Source { advertiser, ..Source::default() });
        }
        Ok(())
    }

    /// A firewall may drop connections to advertised URLs, and a healthy cluster needs none of them.
    fn is_complete(&self) -> bool {
        let is_healthy = |views: Vec<View>| {
            let Diagnosis { writes, problems, .. } = diagnose(&views);
            matches!(writes, Writes::Available { .. }) && problems.is_empty()
        };
        let mut pending = self.0.values().filter(|source| source.result.is_none()).peekable();
        pending.peek().is_none()
            || (pending.all(|it| it.advertiser.is_some()) && self.views().is_ok_and(is_healthy))
    }

    /// Returns the views of the endpoints' cluster. An advertised `localhost` can lead to another.
    fn views(&self) -> Result<Vec<View>, Failure> {
        let all = self.0.iter().filter_map(|(at, it)| Some((at, it.advertiser, it.view.as_ref()?)));
        let mut given = all.clone().filter(|(_, by, view)| by.is_none() && view.cluster_id != 0);
        let first = given.next().map(|(address, _, view)| (address, view.cluster_id));
        if first.is_some_and(|(_, cluster)| given.any(|(.., view)| view.cluster_id != cluster)) {
            let known = all.filter(|(_, by, view)| by.is_none() && view.cluster_id != 0);
            let clusters = known.map(|(at, _, view)| format!("{at} is in {:x}", view.cluster_id));
            let text = format!(
                "the endpoints belong to different clusters: {}. Check --endpoints. If they should \
                 be one cluster, their --initial-cluster or --initial-cluster-token differed when \
                 they first started; flags that were changed later have no effect",
                Vec::from_iter(clusters).join(", ")
            );
            return Err(Failure::new(Exit::Arguments, text));
        }
        let is_expected = |id: u64, view: &View| {
            id == view.member_id && first.is_some_and(|(_, cluster)| cluster == view.cluster_id)
        };
        let ours = all.filter(|(_, by, view)| by.is_none_or(|id| is_expected(id, view)));
        Ok(ours.map(|(.., view)| view.clone()).collect())
    }

    /// Only a client can see that an endpoint's TLS fails, although the same flags work for another.
    fn tls_problems(&self) -> impl Iterator<Item = Problem> {
        let given = self.0.iter().filter(|(_, source)| source.advertiser.is_none());
        let has_worked = given.clone().any(|(_, source)| source.view.is_some());
        given.filter_map(move |(address, source)| {
            let reason = source.result.as_ref()?.as_ref().err()?;
            let is_tls =
                ["TLS", "certificate", "received fatal alert"].iter().any(|it| reason.contains(it));
            let text = format!(
                "The TLS handshake with {} fails, but not with another endpoint; check the \
                 certificate and the CA of that client port.",
                address.escape_debug()
            );
            let problem = Problem { kind: Kind::Certificate, subject: Subject::Cluster, text };
            (has_worked && is_tls && !reason.contains("timed out")).then_some(problem)
        })
    }

    fn warn(&self, diagnosis: &Diagnosis) {
        let writes = diagnosis.writes;
        let is_listed = |view: &View| diagnosis.members.iter().any(|it| it.id.0 == view.member_id);
        for (address, source) in &self.0 {
            let reason = match &source.result {
                Some(Err(reason)) => reason,
                None if source.view.is_none() => "no response in time",
                _ if source.view.iter().any(|view| view.member_id == 0 && !is_listed(view)) => {
                    "it is running, but has not joined a cluster yet"
                }
                _ if !source.view.iter().all(is_listed) => {
                    "it is not a member now; it may have been removed"
                }
                Some(Ok(())) | None => continue,
            };
            if source.advertiser.is_none() || writes == Writes::Unknown {
                to_stderr!("Warning: {}: {reason}", address.escape_debug());
            }
        }
        let mut views = self.0.values().filter_map(|source| source.view.as_ref());
        let mut observations = views.clone().flat_map(|view| &view.observations);
        if observations.any(|it| it.election_timeout_ms == 0 && it.errors.is_empty()) {
            to_stderr!("Warning: etcd and older releases do not report disk or link problems");
        }
        if writes == Writes::Unknown && views.any(|view| view.omits_urls) {
            to_stderr!("Warning: authentication hides the members' URLs; list all in --endpoints");
        }
    }
}

fn report(diagnosis: &Diagnosis, table: &str) -> String {
    let fails_writes = match diagnosis.writes {
        Writes::Available { .. } => false,
        Writes::Unavailable => true,
        Writes::Unknown => !diagnosis.unable.is_empty(),
    };
    let has_colors = AutoStream::choice(&std::io::stdout()) != ColorChoice::Never;
    let style = if fails_writes && has_colors { AnsiColor::Red.on_default() } else { Style::new() };
    let mut parts = vec![format!("{style}{}{style:#}", diagnosis.summary)];
    if !diagnosis.members.is_empty() {
        parts.push(table.trim_end().to_owned());
    }
    if !diagnosis.problems.is_empty() {
        let lines = diagnosis.problems.iter().map(|problem| format!("- {}", problem.text));
        parts.push(format!("Problems:\n{}", Vec::from_iter(lines).join("\n")));
    }
    parts.join("\n\n")
}

fn columns(diagnosis: &Diagnosis) -> String {
    let mut rows = vec![TITLES.map(str::to_owned)];
    rows.extend(diagnosis.members.iter().map(cells));
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let lines = rows.iter().map(|row| {
        let padded = row.iter().enumerate().map(|(column, cell)| {
            cell.clone() + &" ".repeat(width(column).unwrap_or(0) + 2 - cell.chars().count())
        });
        String::from_iter(padded).trim_end().to_owned()
    });
    Vec::from_iter(lines).join("\n")
}
