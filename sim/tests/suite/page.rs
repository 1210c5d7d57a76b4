//! The HTML report of a run is complete and self-contained.

use std::fs;
use std::path::Path;

use quorate_sim::base::violation::{Invariant, Violation};
use quorate_sim::plan::Plan;
use quorate_sim::report;
use quorate_sim::report::recorder::Recorder;
use quorate_sim::run::{Engine, Outcome, simulate};
use quorate_timeline::Subject;
use serde_json::Value;

const ORIGIN: &str = "make sim SEED=3 </script><b>";

/// Renders the page for a seed, with a fabricated violation as its verdict.
fn page(seed: u64, engine: Engine) -> (String, Outcome, usize) {
    let recorder = Recorder::default();
    let plan = Plan::draw(seed);
    let mut outcome = simulate(plan.clone(), engine, None, Some(recorder.reader()));
    let message = "operation 2 was invoked after operation 1 (put \"</script>\") had returned";
    let message = message.to_owned();
    let subjects = [Subject::Call(2), Subject::Call(1)];
    let violation = Violation::new(Invariant::Linearizability, message).about(subjects);
    outcome.verdict = Err(violation);
    let events = recorder.take().events;
    (report::page::page(&plan, ORIGIN, &outcome, &events), outcome, events.len())
}

fn story(page: &str) -> Value {
    let begin = "<script id=\"story\" type=\"application/json\">";
    let (_, rest) = page.split_once(begin).expect("the data have an element");
    let (data, _) = rest.split_once("</script>").expect("and it ends");
    serde_json::from_str(data).expect("the data are JSON")
}

#[test]
fn page_has_every_event_every_operation_and_the_verdict() {
    for engine in Engine::ALL {
        let (page, outcome, events) = page(3, engine);
        let story = story(&page);
        let length = |name: &str| story[name].as_array().map(Vec::len);
        let history = outcome.history.as_ref().expect("the record is well formed");
        assert_eq!(length("ops"), Some(history.operations().len()), "{engine}");
        assert_eq!(length("events"), Some(events), "{engine}");
        assert_eq!(story["verdict"]["invariant"], "linearizability");
        assert_eq!(story["verdict"]["ops"], serde_json::json!([2, 1]));
        assert_eq!(story["plan"], Plan::draw(3).to_string());
    }
}

#[test]
fn page_roles_and_faults_match_the_run() {
    let (page, outcome, _) = page(5, Engine::Raw);
    let story = story(&page);
    let spans = story["spans"].as_array().expect("a list");
    let leads = |span: &&Value| span[4] == "leader";
    let terms: Vec<u64> = spans.iter().filter(leads).filter_map(|span| span[3].as_u64()).collect();
    assert!(!terms.is_empty(), "no leader was elected");
    for lane in 0..story["members"].as_u64().expect("a number") {
        let own: Vec<&Value> = spans.iter().filter(|span| span[0] == lane).collect();
        assert!(own.windows(2).all(|pair| pair[0][2] == pair[1][1]), "lane {lane} has a gap");
        assert_eq!(own.last().map(|span| &span[2]), Some(&outcome.simulated.into()));
    }
    let begun = story["faults"].as_array().expect("a list").len();
    assert!((1..=Plan::draw(5).faults.len()).contains(&begun), "{begun} faults began");
}

#[test]
fn page_is_self_contained_and_well_formed() {
    let (page, ..) = page(3, Engine::Raw);
    for foreign in ["http:", "https:", " src=", " href=", "@import", "url(", "import("] {
        assert!(!page.contains(foreign), "{foreign}");
    }
    assert!(!page.contains("@STORY@") && !page.contains("@ORIGIN@"));
    let mut open: Vec<String> = Vec::new();
    for tag in tags(&page) {
        match tag.strip_prefix('/') {
            Some(name) => assert_eq!(open.pop().as_deref(), Some(name)),
            None if ["meta", "input", "!doctype"].contains(&tag.as_str()) => {}
            None => open.push(tag),
        }
    }
    assert!(open.is_empty(), "{open:?}");
}

#[test]
fn stored_page_matches_its_regression_plan() {
    let traces = Path::new(env!("CARGO_MANIFEST_DIR")).join("../traces");
    let name = "a_cut_off_leader_serves_a_read";
    let read = |file: String| fs::read_to_string(traces.join(file)).expect("it is there");
    let page = read(format!("seen/{name}.html"));
    assert!(page.len() < 400_000, "{} bytes", page.len());
    let story = story(&page);
    let shown: Plan = story["plan"].as_str().expect("a text").parse().expect("a plan");
    let stored: Plan = read(format!("regressions/{name}.plan")).parse().expect("a plan");
    // Settings that were added since do not matter.
    let essentials = |plan: &Plan| (plan.settings.seed, plan.faults.clone(), plan.ops.clone());
    assert_eq!(essentials(&shown), essentials(&stored));
    let broken = stored.expect.broken.expect("it names a bug").invariant;
    assert_eq!(story["verdict"]["invariant"], broken.name());
    let scripts = quorate_timeline::SCRIPTS.concat();
    assert!(
        page.contains(&scripts),
        "the page is outdated; its title has the command that writes it"
    );
}

/// Returns the names of all tags outside scripts, styles and comments.
fn tags(page: &str) -> Vec<String> {
    let mut tags = Vec::new();
    let mut rest = page;
    while let Some((_, inside)) = rest.split_once('<') {
        if let Some(comment) = inside.strip_prefix("!--") {
            rest = comment.split_once("-->").expect("the comment is closed").1;
            continue;
        }
        let (tag, after) = inside.split_once('>').expect("a tag ends");
        let name = tag.split_whitespace().next().unwrap_or_default().to_owned();
        let end = format!("</{name}>");
        rest = match name.as_str() {
            "script" | "style" => &after[after.find(&end).expect("it ends")..],
            _ => after,
        };
        tags.push(name);
    }
    tags
}
