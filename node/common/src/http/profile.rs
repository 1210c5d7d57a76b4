//! Profiles of the processor's time, in the format that `go tool pprof` opens.
//!
//! ```text
//!   begin --> a signal for each 10 ms of processor time: notes the stack of the thread that runs
//!   end   --> stacks --names of functions--> protobuf --> gzip
//! ```
//! Nothing of it runs, and no signal is expected, before the first profile is asked for. The stacks
//! are found without locks and without memory being taken, so a signal may interrupt anything.
//!
//! Not here: who may ask (`node/server/src/http/mod.rs`).

use std::io::Write;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use http::{HeaderValue, Response, StatusCode};
use rpprof::protos::Message;
use rpprof::{ProfilerGuard, ProfilerGuardBuilder};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tonic::body::Body;

use super::response::{TEXT, text, values, with_type};

/// Samples in a second of processor time, as Go has it.
const FREQUENCY: i32 = 100;

/// Held while a profile is made: the process has one timer for them.
static PROFILER: Mutex<()> = Mutex::const_new(());

/// Makes a profile of the whole process for so long. An error is for whoever asked. It ends early
/// if he does not wait for it.
pub async fn take(time: Duration) -> Result<Vec<u8>, String> {
    let Ok(_only) = PROFILER.try_lock() else {
        return Err("cpu profiling already in use".to_owned());
    };
    let begin = || ProfilerGuardBuilder::default().frequency(FREQUENCY).build();
    let running = in_background(move || begin().map(Running)).await?;
    sleep(time).await;
    in_background(move || encode(&running.0)).await
}

/// A profile that is being made.
struct Running(ProfilerGuard<'static>);

impl Drop for Running {
    /// The names of functions take 200 MB, and would stay.
    fn drop(&mut self) {
        backtrace::clear_symbol_cache();
    }
}

/// Both ends read the program's own file, which takes a while.
async fn in_background<T: Send + 'static, E: ToString + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    let done = spawn_blocking(work).await.map_err(|error| error.to_string())?;
    done.map_err(|error| error.to_string())
}

fn encode(profiler: &ProfilerGuard<'static>) -> Result<Vec<u8>, String> {
    let report = profiler.report().build().map_err(|error| error.to_string())?;
    let profile = report.pprof().map_err(|error| error.to_string())?;
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    let written = packed.write_all(&profile.encode_to_vec()).and_then(|()| packed.finish());
    written.map_err(|error| error.to_string())
}

const BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// The path of the CPU profile endpoint.
pub const PROFILE: &str = "/debug/pprof/profile";

/// The most seconds that a profile may take.
const LONGEST_PROFILE: u64 = 300;

/// A profile of so many `seconds`: 30, if it is not said. The status and the text of a failure are
/// those of Go.
pub async fn profile(query: &str) -> Response<Body> {
    let seconds = values(query, "seconds").next().and_then(|text| text.parse().ok());
    let seconds = seconds.filter(|seconds| *seconds > 0).unwrap_or(30);
    if seconds > LONGEST_PROFILE {
        return text(StatusCode::BAD_REQUEST, "the maximum profile duration is 300 seconds\n");
    }
    match take(Duration::from_secs(seconds)).await {
        Ok(bytes) => with_type(StatusCode::OK, BYTES, bytes),
        Err(why) => {
            let text = format!("Could not enable CPU profiling: {why}\n");
            with_type(StatusCode::INTERNAL_SERVER_ERROR, TEXT, text)
        }
    }
}
