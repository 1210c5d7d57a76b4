//! Finds message boundaries in a gRPC body.
//!
//! ```text
//!   flag, length | message | flag, length | mess..      in chunks of any size
//! ```

/// Size of the gRPC message prefix: a compression flag and the length.
pub const PREFIX: usize = 5;

/// Tracks message boundaries as the chunks of a body arrive.
#[derive(Default)]
pub struct Messages {
    prefix: [u8; PREFIX],
    /// Bytes received of the current message, including the prefix.
    received: usize,
    /// Number of messages whose prefix has been received.
    pub count: u64,
}

impl Messages {
    /// Consumes a chunk. Returns the length of the last message whose prefix ends in it, if any.
    #[inline]
    pub fn add(&mut self, mut bytes: &[u8]) -> Option<usize> {
        let mut last_length = None;
        while !bytes.is_empty() {
            if self.is_whole() {
                self.received = 0;
            }
            let end = if self.received < PREFIX { PREFIX } else { PREFIX + self.length() };
            let (head, rest) = bytes.split_at(bytes.len().min(end - self.received));
            if self.received < PREFIX {
                self.prefix[self.received..self.received + head.len()].copy_from_slice(head);
                if self.received + head.len() == PREFIX {
                    last_length = Some(self.length());
                    self.count += 1;
                }
            }
            self.received += head.len();
            bytes = rest;
        }
        last_length
    }

    /// Returns whether the current message is complete.
    #[inline]
    pub fn is_whole(&self) -> bool {
        self.received >= PREFIX && self.received == PREFIX + self.length()
    }

    /// Returns the length of the current message, excluding the prefix.
    #[inline]
    pub fn length(&self) -> usize {
        let [_, length @ ..] = self.prefix;
        u32::from_be_bytes(length) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_message_boundaries_for_any_chunk_size() {
        let stream = [&[0, 0, 0, 0, 3][..], b"abc", &[0, 0, 0, 0, 0], &[0, 0, 0, 1, 0], b"begun"];
        let stream = stream.concat();
        for chunk_size in 1..=stream.len() {
            let mut messages = Messages::default();
            let lengths = stream.chunks(chunk_size).filter_map(|bytes| messages.add(bytes));
            let lengths = lengths.collect::<Vec<_>>();
            assert_eq!(lengths.last(), Some(&256), "in pieces of {chunk_size}");
            assert_eq!((messages.received, messages.count), (PREFIX + 5, 3));
            assert!(chunk_size > 1 || lengths == [3, 0, 256]);
        }
    }
}
