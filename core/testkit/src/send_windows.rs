//! Responses that share an HTTP/2 connection, whose client grants their windows at random.
//!
//! A response is stalled only if it sent nothing, and either its own window is closed or the whole
//! connection sent nothing. The model keeps each window as RFC 9113 §6.9 describes it.

use quorate_core::limits::{SendProgress, SendWindows};
use quorate_core::random::Random;

const STREAMS: usize = 3;
const DEFAULT_WINDOW: i64 = 65_535;

#[derive(Default)]
struct Stream {
    window: i64,
    has_sent: bool,
    progress: SendProgress,
}

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let (mut random, mut windows) = (Random::new(seed), SendWindows::default());
    let mut initial = DEFAULT_WINDOW;
    let mut streams: [Stream; STREAMS] = Default::default();
    for (id, stream) in (0..).zip(&mut streams) {
        windows.open(id);
        stream.window = initial;
    }
    for _ in 0..40 {
        for _ in 0..random.below(3) {
            let id = random.below(STREAMS as u64) as u32;
            let (stream, bytes) = (&mut streams[id as usize], 1 + random.below(60_000) as i64);
            match random.below(8) {
                0 => {
                    narrate!("the client sets the initial window to {bytes}");
                    windows.set_initial(bytes as u32);
                    streams.iter_mut().for_each(|stream| stream.window += bytes - initial);
                    initial = bytes;
                }
                1 | 2 => {
                    narrate!("the client grants {bytes} bytes to stream {id}");
                    windows.grant(id, bytes as u32);
                    stream.window += bytes;
                }
                _ if stream.window > 0 => {
                    let bytes = bytes.min(stream.window);
                    narrate!("stream {id} sends {bytes} bytes");
                    windows.send(Some(id), bytes as usize);
                    stream.window -= bytes;
                    stream.has_sent = true;
                }
                _ => {}
            }
        }
        let has_any_sent = streams.iter().any(|stream| stream.has_sent);
        for (id, stream) in (0..).zip(&mut streams) {
            let expected = stream.has_sent || (has_any_sent && stream.window > 0);
            let is_advancing = windows.is_advancing(Some(id), &mut stream.progress);
            expect_eq!(is_advancing, expected, "whether stream {id} advances");
            stream.has_sent = false;
        }
    }
    narrate!("stream 0 is reset, and stream 1 sends");
    windows.close(0);
    windows.send(Some(1), 1);
    assert!(!windows.is_advancing(Some(0), &mut streams[0].progress), "a closed stream advances");
}
