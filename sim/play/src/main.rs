//! Bundles the playground into one HTML file, and optionally serves it on loopback.
//!
//! ```text
//!   core (a WebAssembly module), scripts, plans and transcripts --packed--> index.html <-- page, style
//! ```
//! The page is self-contained: it works from any static host, or as a local file.

mod handlers;

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use serde_json::json;

const PAGE: &str = include_str!("../web/index.html");
const LOADER: &str = include_str!("../web/loader.js");
const WORKER: &str = include_str!("../web/worker.js");
const STYLES: [&str; 2] = [quorate_timeline::STYLE, include_str!("../web/play.css")];
/// The scripts in execution order. They follow those of the timeline.
const SCRIPTS: [&str; 15] = [
    include_str!("../web/plan.js"),
    include_str!("../web/cluster.js"),
    include_str!("../web/actions.js"),
    include_str!("../web/state.js"),
    include_str!("../web/rules.js"),
    include_str!("../web/message.js"),
    include_str!("../web/play.js"),
    include_str!("../web/verdict.js"),
    include_str!("../web/opening.js"),
    include_str!("../web/storage.js"),
    include_str!("../web/lessons.js"),
    include_str!("../web/chinese.js"),
    include_str!("../web/chinese-events.js"),
    include_str!("../web/task.js"),
    include_str!("../web/start.js"),
];
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Build the playground as a single HTML file.
#[derive(Parser)]
struct Options {
    /// Path to the simulator's WebAssembly module.
    #[arg(long)]
    core: PathBuf,
    /// Directory of the regression plans and golden traces to include.
    #[arg(long, default_value = "traces")]
    traces: PathBuf,
    /// Output directory for index.html.
    #[arg(long, default_value = "target/play")]
    out: PathBuf,
    /// Serve the page on this port of 127.0.0.1; 0 selects a free port.
    #[arg(long)]
    port: Option<u16>,
}

fn main() -> ExitCode {
    match build(&Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}

fn build(options: &Options) -> Result<(), Box<dyn Error>> {
    let core =
        fs::read(&options.core).map_err(|error| format!("{}: {error}", options.core.display()))?;
    let mut plans = read_files(&options.traces, "plan")?;
    // The browser's build has no archive.
    plans.retain(|_, text| !text.lines().any(|line| line == "continuous-backup on"));
    let library = json!({
        "plans": plans,
        "transcripts": read_files(&options.traces, "trace")?,
        "handlers": handlers::excerpts()?,
    });
    let scripts = quorate_timeline::SCRIPTS.concat() + &SCRIPTS.concat();
    // Insert the data last, so that no placeholder is replaced inside it.
    let page = PAGE
        .replace("@STYLE@\n", &STYLES.concat())
        .replace("@WORKER@\n", WORKER)
        .replace("@LOADER@\n", LOADER)
        .replace("@SCRIPTS@", &gzip_base85(scripts.as_bytes())?)
        .replace("@LIBRARY@", &gzip_base85(library.to_string().as_bytes())?)
        .replace("@CORE@", &gzip_base85(&core)?);
    fs::create_dir_all(&options.out)?;
    let file = options.out.join("index.html");
    fs::write(&file, &page)?;
    println!("wrote {} ({} kB)", file.display(), page.len() / 1000);
    options.port.map_or(Ok(()), |port| serve(port, &page))
}

/// Recursively reads the files with this extension, keyed by file stem.
fn read_files(folder: &Path, extension: &str) -> Result<BTreeMap<String, String>, Box<dyn Error>> {
    let mut found = BTreeMap::new();
    let entries = fs::read_dir(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    for entry in entries {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(read_files(&path, extension)?);
        } else if path.extension().is_some_and(|it| it == extension) {
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            found.insert(name, fs::read_to_string(&path)?);
        }
    }
    Ok(found)
}

fn gzip_base85(bytes: &[u8]) -> Result<String, Box<dyn Error>> {
    // Further iterations take as long again, and gain little.
    let options = zopfli::Options { iteration_count: NonZeroU64::MIN, ..Default::default() };
    let mut compressed = Vec::new();
    zopfli::compress(options, zopfli::Format::Gzip, bytes, &mut compressed)?;
    // Leading zeros complete the first word. The digits start at `(`, and `~` replaces HTML's `<`.
    let padded = [vec![0; compressed.len().wrapping_neg() % 4], compressed].concat();
    let words = padded.as_chunks().0.iter().map(|word| u32::from_be_bytes(*word));
    let digits = words.flat_map(|word| [4, 3, 2, 1, 0].map(|power| word / 85_u32.pow(power) % 85));
    Ok(digits.map(|digit| char::from(b'(' + digit as u8)).collect::<String>().replace('<', "~"))
}

fn serve(port: u16, page: &str) -> Result<(), Box<dyn Error>> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .map_err(|error| format!("cannot listen on 127.0.0.1:{port}: {error}"))?;
    println!("http://{} (press Ctrl-C to stop)", listener.local_addr()?);
    for browser in listener.incoming() {
        // Ignore clients that disconnect early.
        let _ = browser.and_then(|browser| respond(browser, page));
    }
    Ok(())
}

fn respond(mut browser: TcpStream, page: &str) -> std::io::Result<()> {
    browser.set_read_timeout(Some(READ_TIMEOUT))?;
    let mut request = String::new();
    let mut lines = BufReader::new(browser.try_clone()?);
    lines.read_line(&mut request)?;
    // The headers are irrelevant, but must be read before the connection is closed.
    let mut line = String::new();
    while lines.read_line(&mut line)? > 2 {
        line.clear();
    }
    let target = request.split(' ').nth(1).unwrap_or_default();
    let (status, body) = match target.split(['?', '#']).next() {
        Some("/" | "/index.html") => ("200 OK", page),
        _ => ("404 Not Found", "Not found. The playground is at /"),
    };
    let length = body.len();
    write!(
        browser,
        "HTTP/1.1 {status}\r\nContent-Type: text/html; charset=utf-8\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n{body}"
    )
}
