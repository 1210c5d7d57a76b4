//! Generates a workload's requests, by patching the key and value into an encoded template.
//!
//! Keys are zero-padded decimal numbers below the size of the keyspace. Values are slices of a
//! random block at varying offsets, so that stores cannot compress them.

use bytes::{Bytes, BytesMut};
use prost::Message;
use quorate_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseGrantResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, RequestOp, TxnRequest, TxnResponse,
};

use super::wire::{PREFIX, frame};

/// The number of offsets in the random block at which a value may start.
const VALUE_OFFSETS: usize = 4096;

/// The method under load and its options.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Puts with values of this size.
    Put {
        /// In bytes.
        value_size: usize,
    },
    /// Reads of one key each.
    Range {
        /// Whether the member serves the read locally, without consensus.
        serializable: bool,
    },
    /// Reads of every key at once.
    Everything,
    /// Transactions that compare one key and put some.
    Txn {
        /// The value size in bytes.
        value_size: usize,
        /// How many puts.
        puts: usize,
    },
    /// Grants of leases with this TTL, in seconds.
    Grant {
        /// In seconds.
        ttl: i64,
    },
}

/// How keys are chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Keys {
    /// The key size in bytes.
    pub size: usize,
    /// How many different keys there are.
    pub space: u64,
    /// Whether keys are sequential instead of random.
    pub sequential: bool,
}

/// Makes the requests of one client.
pub(crate) struct Requests {
    kind: Kind,
    keys: Keys,
    template: Bytes,
    values: Vec<u8>,
    buffer: BytesMut,
    random: Random,
}

impl Kind {
    /// Returns the path of the gRPC method.
    pub(crate) fn path(self) -> &'static str {
        match self {
            Self::Put { .. } => "/etcdserverpb.KV/Put",
            Self::Range { .. } | Self::Everything => "/etcdserverpb.KV/Range",
            Self::Txn { .. } => "/etcdserverpb.KV/Txn",
            Self::Grant { .. } => "/etcdserverpb.Lease/LeaseGrant",
        }
    }

    /// Returns how many response bytes [`Kind::found`] needs. Buffering the whole keyspace would
    /// cost more than serving it.
    pub(crate) fn needed_bytes(self) -> usize {
        match self {
            Self::Everything => 1 << 10,
            Self::Put { .. } | Self::Range { .. } | Self::Txn { .. } | Self::Grant { .. } => {
                usize::MAX
            }
        }
    }

    /// Returns whether the response has the expected result, or `None` if it cannot be decoded.
    pub(crate) fn found(self, response: Bytes) -> Option<bool> {
        match self {
            Self::Put { .. } => PutResponse::decode(response).ok().map(|_| true),
            Self::Range { .. } => {
                RangeResponse::decode(response).ok().map(|response| !response.kvs.is_empty())
            }
            // Decoding it would cost more than serving it.
            Self::Everything => Some(response.len() > PREFIX),
            Self::Txn { .. } => {
                TxnResponse::decode(response).ok().map(|response| response.succeeded)
            }
            Self::Grant { .. } => LeaseGrantResponse::decode(response).ok().map(|it| it.id != 0),
        }
    }

    /// Returns the name used in reports.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Put { .. } => "put",
            Self::Range { serializable: false } => "range l",
            Self::Range { serializable: true } => "range s",
            Self::Everything => "range all",
            Self::Txn { .. } => "txn",
            Self::Grant { .. } => "lease grant",
        }
    }

    /// Returns the size of each written value.
    pub(crate) fn value_size(self) -> Option<usize> {
        match self {
            Self::Put { value_size } | Self::Txn { value_size, .. } => Some(value_size),
            Self::Range { .. } | Self::Everything | Self::Grant { .. } => None,
        }
    }

    /// Encodes a framed request with a placeholder key and value.
    fn template(self, key_size: usize) -> Bytes {
        let key = Bytes::from(vec![b'0'; key_size]);
        match self {
            Self::Put { value_size } => {
                let value = Bytes::from(vec![0; value_size]);
                frame(&PutRequest { key, value, ..PutRequest::default() })
            }
            Self::Range { serializable } => {
                frame(&RangeRequest { key, serializable, ..RangeRequest::default() })
            }
            Self::Everything => {
                let zero = Bytes::from_static(&[0]);
                frame(&RangeRequest { key: zero.clone(), range_end: zero, ..Default::default() })
            }
            // These are encoded per request.
            Self::Txn { .. } | Self::Grant { .. } => Bytes::new(),
        }
    }
}

impl Requests {
    /// Creates a generator, seeded with the client's number.
    pub(crate) fn new(kind: Kind, keys: Keys, client: u64) -> Self {
        // Hash the seed, since sequences that start close together soon overlap.
        let mut random = Random(Random(client).next());
        let block = kind.value_size().unwrap_or(0) + VALUE_OFFSETS;
        let values = (0..block).map(|_| random.next() as u8).collect();
        let template = kind.template(keys.size);
        Self { kind, keys, template, values, buffer: BytesMut::new(), random }
    }

    /// Returns the encoded frame of request `ticket`.
    pub(crate) fn frame(&mut self, ticket: u64) -> Bytes {
        match self.kind {
            Kind::Put { .. } | Kind::Range { .. } => self.patched(ticket),
            Kind::Everything => self.template.clone(),
            Kind::Txn { value_size, puts } => frame(&self.txn(ticket, value_size, puts)),
            Kind::Grant { ttl } => frame(&LeaseGrantRequest { ttl, id: 0 }),
        }
    }

    /// Builds a transaction whose comparison succeeds whether or not the key exists, so that all
    /// stores do the same work.
    fn txn(&mut self, ticket: u64, value_size: usize, puts: usize) -> TxnRequest {
        // With sequential keys, each transaction continues after the previous one.
        let next = ticket.wrapping_mul(puts as u64);
        let choice = if self.keys.sequential { next } else { self.random.next() };
        let key = |n: u64| {
            let mut key = vec![b'0'; self.keys.size];
            write_decimal(&mut key, choice.wrapping_add(n) % self.keys.space);
            Bytes::from(key)
        };
        let compare = Compare {
            result: CompareResult::Greater.into(),
            target: CompareTarget::Version.into(),
            key: key(0),
            target_union: Some(TargetUnion::Version(-1)),
            range_end: Bytes::new(),
        };
        let from = choice as usize % VALUE_OFFSETS;
        let value = Bytes::copy_from_slice(&self.values[from..from + value_size]);
        let put = |n| PutRequest { key: key(n), value: value.clone(), ..PutRequest::default() };
        let success = (0..puts as u64).map(|n| RequestOp { request: Some(Op::RequestPut(put(n))) });
        TxnRequest { compare: vec![compare], success: success.collect(), failure: Vec::new() }
    }

    /// Copies the template, and overwrites its key and value.
    fn patched(&mut self, ticket: u64) -> Bytes {
        let choice = if self.keys.sequential { ticket } else { self.random.next() };
        // Reuses the memory of the previous frame, once that has been sent and dropped.
        self.buffer.reserve(self.template.len());
        self.buffer.extend_from_slice(&self.template);
        // Tag and length of the key come first; the value, if any, is the very end.
        let key_at = PREFIX + 1 + prost::length_delimiter_len(self.keys.size);
        write_decimal(&mut self.buffer[key_at..key_at + self.keys.size], choice % self.keys.space);
        let size = self.kind.value_size().unwrap_or(0);
        let value_at = self.buffer.len() - size;
        let from = self.random.next() as usize % VALUE_OFFSETS;
        self.buffer[value_at..].copy_from_slice(&self.values[from..from + size]);
        self.buffer.split().freeze()
    }
}

/// Writes `number` into `field`, padded with leading zeros.
pub(crate) fn write_decimal(field: &mut [u8], mut number: u64) {
    for digit in field.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
    assert_eq!(number, 0, "the key size was validated");
}

/// Returns a value that stores cannot compress.
pub(crate) fn random_value(seed: u64, size: usize) -> Bytes {
    let mut random = Random(Random(seed).next());
    let mut value = vec![0; size];
    value.as_chunks_mut().0.fill_with(|| random.next().to_le_bytes());
    value.into()
}

/// SplitMix64, which is cheap and sufficient for keys and values.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_decodes_to_the_request_it_stands_for() {
        let keys = Keys { size: 200, space: 1000, sequential: true };
        let mut puts = Requests::new(Kind::Put { value_size: 300 }, keys, 0);
        for ticket in [0, 7, 1042] {
            let put = PutRequest::decode(puts.frame(ticket).slice(PREFIX..)).unwrap();
            assert_eq!(put.key, format!("{:0200}", ticket % 1000));
            assert_eq!(put.value.len(), 300);
        }
        let mut ranges = Requests::new(Kind::Range { serializable: true }, keys, 0);
        let frame = ranges.frame(3);
        assert_eq!(frame[..PREFIX], [0, 0, 0, 0, (frame.len() - PREFIX) as u8]);
        let range = RangeRequest::decode(frame.slice(PREFIX..)).unwrap();
        assert_eq!(range.key, format!("{:0200}", 3));
        assert!(range.serializable);
    }

    #[test]
    fn a_transaction_puts_neighbouring_keys_and_always_holds() {
        let keys = Keys { size: 8, space: 10, sequential: true };
        let mut txns = Requests::new(Kind::Txn { value_size: 5, puts: 3 }, keys, 0);
        let txn = TxnRequest::decode(txns.frame(6).slice(PREFIX..)).unwrap();
        let put = |op: &RequestOp| match &op.request {
            Some(Op::RequestPut(put)) => (put.key.to_vec(), put.value.len()),
            other => panic!("{other:?}"),
        };
        let puts: Vec<_> = txn.success.iter().map(put).collect();
        let expected = [b"00000008", b"00000009", b"00000000"].map(|key| (key.to_vec(), 5));
        assert_eq!(puts, expected);
        assert_eq!(txn.compare[0].key, puts[0].0);
    }

    #[test]
    fn an_empty_value_needs_no_field() {
        let keys = Keys { size: 1, space: 10, sequential: true };
        let mut puts = Requests::new(Kind::Put { value_size: 0 }, keys, 0);
        let put = PutRequest::decode(puts.frame(9).slice(PREFIX..)).unwrap();
        assert_eq!((&put.key[..], put.value.len()), (&b"9"[..], 0));
    }
}
