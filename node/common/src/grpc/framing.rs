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
    size: usize,
    /// Number of messages whose prefix has been received.
    pub count: u64,
}

impl Messages {
    /// Consumes a chunk. Returns the length of the last message whose prefix ends in it, if any.
    #[inline]
    pub fn add(&mut self, mut bytes: &[u8]) -> Option<usize> {
        let mut begun = None;
        while !bytes.is_empty() {
            if self.is_whole() {
                self.size = 0;
            }
            let end = if self.size < PREFIX { PREFIX } else { PREFIX + self.length() };
            let (now, rest) = bytes.split_at(bytes.len().min(end - self.size));
            if self.size < PREFIX {
                self.prefix[self.size..self.size + now.len()].copy_from_slice(now);
                if self.size + now.len() == PREFIX {
                    begun = Some(self.length());
                    self.count += 1;
                }
            }
            self.size += now.len();
            bytes = rest;
        }
        begun
    }

    /// Returns whether the current message is complete.
    #[inline]
    pub fn is_whole(&self) -> bool {
        self.size >= PREFIX && self.size == PREFIX + self.length()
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
    fn each_message_is_found_however_the_stream_is_cut() {
        let stream = [&[0, 0, 0, 0, 3][..], b"abc", &[0, 0, 0, 0, 0], &[0, 0, 0, 1, 0], b"begun"];
        let stream = stream.concat();
        for piece in 1..=stream.len() {
            let mut messages = Messages::default();
            let begun = stream.chunks(piece).filter_map(|bytes| messages.add(bytes));
            let begun = begun.collect::<Vec<_>>();
            assert_eq!(begun.last(), Some(&256), "in pieces of {piece}");
            assert_eq!((messages.size, messages.count), (PREFIX + 5, 3));
            assert!(piece > 1 || begun == [3, 0, 256]);
        }
    }
}
