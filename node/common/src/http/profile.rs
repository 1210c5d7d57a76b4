//! CPU profiles in the format of `go tool pprof`.
//!
//! ```text
//!   start --> a signal every 10 ms of CPU time records the stack of the running thread
//!   stop  --> stacks --symbolize--> protobuf --> gzip
//! ```
//! The profiler is inactive until the first request. Stack unwinding neither locks nor allocates,
//! so the signal may interrupt any code.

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

/// Samples per second of CPU time, as in Go.
const FREQUENCY: i32 = 100;

/// Held while profiling, because the process has only one profiling timer.
static PROFILER: Mutex<()> = Mutex::const_new(());

/// Profiles the whole process for the given duration. Errors are messages for the client. Dropping
/// the future stops the profiler.
pub async fn take(duration: Duration) -> Result<Vec<u8>, String> {
    let Ok(_guard) = PROFILER.try_lock() else {
        return Err("cpu profiling already in use".to_owned());
    };
    let begin = || ProfilerGuardBuilder::default().frequency(FREQUENCY).build();
    let running = in_background(move || begin().map(Running)).await?;
    sleep(duration).await;
    in_background(move || encode(&running.0)).await
}

/// A running profiler.
struct Running(ProfilerGuard<'static>);

impl Drop for Running {
    /// Frees the symbol cache, which would otherwise keep 200 MB.
    fn drop(&mut self) {
        backtrace::clear_symbol_cache();
    }
}

/// Runs `work` on a blocking thread. Both starting and finishing a profile read the binary, which
/// is slow.
async fn in_background<T: Send + 'static, E: ToString + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    let done = spawn_blocking(work).await.map_err(|error| error.to_string())?;
    done.map_err(|error| error.to_string())
}

fn encode(profiler: &ProfilerGuard<'static>) -> Result<Vec<u8>, String> {
    let report = profiler.report().build().map_err(|error| error.to_string())?;
    let profile = report.pprof().map_err(|error| error.to_string())?;
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let written = encoder.write_all(&profile.encode_to_vec()).and_then(|()| encoder.finish());
    written.map_err(|error| error.to_string())
}

const BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// The path of the CPU profile endpoint.
pub const PROFILE: &str = "/debug/pprof/profile";

const MAX_PROFILE_SECONDS: u64 = 300;

/// Serves a profile that lasts for the query's `seconds` (default 30). A profiler failure has the
/// same status and text as in Go.
pub async fn profile(query: &str) -> Response<Body> {
    let seconds = values(query, "seconds").next().and_then(|text| text.parse().ok());
    let seconds = seconds.filter(|seconds| *seconds > 0).unwrap_or(30);
    if seconds > MAX_PROFILE_SECONDS {
        return text(StatusCode::BAD_REQUEST, "the maximum profile duration is 300 seconds\n");
    }
    match take(Duration::from_secs(seconds)).await {
        Ok(bytes) => with_type(StatusCode::OK, BYTES, bytes),
        Err(error) => {
            let text = format!("Could not enable CPU profiling: {error}\n");
            with_type(StatusCode::INTERNAL_SERVER_ERROR, TEXT, text)
        }
    }
}
