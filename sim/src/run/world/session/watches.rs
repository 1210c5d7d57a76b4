//! Records an application's watches in the history, as the hub serves them.

use std::collections::{BTreeMap, VecDeque};

use quorate_checks::history::{self, Record, Watch, WatchEnd};
use quorate_core::api::etcdserverpb::WatchResponse;
use quorate_core::watch::{StreamId, WatchInput};

use crate::base::time::Micros;
use crate::cluster::{Cluster, record};

/// The watch ID of a progress notification for a whole stream (WA-16).
const WHOLE_STREAM: i64 = -1;

#[derive(Default)]
pub(crate) struct Watches {
    all: Vec<Watch>,
    streams: BTreeMap<StreamId, Stream>,
}

/// The watches of a stream, as indexes into `all`.
#[derive(Default)]
struct Stream {
    /// Watches are created in the order of their requests.
    requested: VecDeque<usize>,
    by_id: BTreeMap<i64, usize>,
    /// When the client first canceled each ID.
    canceled: BTreeMap<i64, history::Micros>,
}

impl Watches {
    pub(crate) fn on_input(&mut self, cluster: &Cluster, member: usize, input: &WatchInput) {
        let now = history::Micros(cluster.now);
        match input {
            WatchInput::Open { stream, .. } => {
                self.streams.insert(*stream, Stream::default());
            }
            WatchInput::Close(id) => drop(self.streams.remove(id)),
            // From here on, the addressee of a response is ambiguous.
            WatchInput::Create(id, request) if request.watch_id == WHOLE_STREAM => {
                self.streams.remove(id);
            }
            WatchInput::Create(id, request) => {
                let Some(stream) = self.streams.get_mut(id) else { return };
                stream.requested.push_back(self.all.len());
                self.all.push(Watch {
                    number: history::WatchNumber(self.all.len() as u64),
                    client: history::ClientId(id.0),
                    stream: history::StreamId(id.0),
                    endpoint: Some(record::endpoint(member, cluster.hosts[member].boots)),
                    invoked: now,
                    request: record::watch_request(request),
                    messages: Vec::new(),
                    end: WatchEnd::Running,
                });
            }
            WatchInput::Cancel(id, watch) => {
                let Some(stream) = self.streams.get_mut(id) else { return };
                stream.canceled.entry(watch.0).or_insert(now);
            }
            _ => {}
        }
    }

    pub(crate) fn on_response(&mut self, id: StreamId, response: &WatchResponse, now: Micros) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let (id, message) = (response.watch_id, record::watch_message(response, now));
        if response.created {
            stream.by_id.insert(id, stream.requested.pop_front().expect("a watch was requested"));
        } else if id == WHOLE_STREAM {
            let all = stream.by_id.values();
            return all.for_each(|index| self.all[*index].messages.push(message.clone()));
        }
        let watch = &mut self.all[*stream.by_id.get(&id).expect("the watch was created")];
        watch.messages.push(message);
        if response.canceled {
            stream.by_id.remove(&id);
            watch.end = WatchEnd::Canceled { asked: stream.canceled.get(&id).copied() };
        }
    }

    pub(crate) fn take_records(&mut self) -> impl Iterator<Item = Record> {
        self.all.drain(..).map(Record::Watch)
    }
}
