//! Checks the reference page against the parser.

use std::fmt::Write as _;
use std::{env, fs};

use crate::plan::{Plan, Settings};

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/plans.md");
const MARKER: &str =
    "<!-- `make traces` generates the rest from sim/src/plan/types/settings.rs. -->\n";

fn page() -> String {
    fs::read_to_string(PATH).unwrap()
}

#[test]
fn the_reference_has_the_current_settings() {
    let page = page();
    let mut expected = page.split_once(MARKER).unwrap().0.to_owned() + MARKER;
    for group in Settings::ALL.chunk_by(|a, b| a.group == b.group) {
        let head = "| Setting and default | Values | Meaning |\n|---|---|---|";
        writeln!(expected, "\n### {}\n\n{head}", group[0].group).unwrap();
        for setting in group {
            let (line, (about, values)) = (setting.line(&Settings::DEFAULT), setting.reference);
            writeln!(expected, "| `{line}` | {} |{about} |", values()).unwrap();
        }
    }
    if env::var("INSTA_UPDATE").is_ok_and(|update| update == "always") {
        fs::write(PATH, &expected).unwrap();
    }
    assert!(self::page() == expected, "docs/plans.md is out of date: run `make traces`");
}

#[test]
fn the_reference_has_every_keyword() {
    let page = page();
    let code = page.split('`').skip(1).step_by(2);
    let documented: Vec<&str> = code.flat_map(|it| it.split([' ', '\n', '[', ']'])).collect();
    let sources = [
        include_str!("expect.rs"),
        include_str!("fault.rs"),
        include_str!("op.rs"),
        include_str!("users.rs"),
        include_str!("parser.rs"),
        include_str!("../types/mod.rs"),
        include_str!("../types/op.rs"),
        include_str!("../types/users.rs"),
    ];
    let is_keyword = |text: &&str| {
        text.len() > 1 && text.chars().all(|it| it.is_ascii_lowercase() || "-2".contains(it))
    };
    let mut keywords: Vec<&str> =
        sources.iter().flat_map(|it| it.split('"')).filter(is_keyword).collect();
    assert!(keywords.len() > 200);
    keywords.retain(|keyword| !documented.contains(keyword));
    assert!(keywords.is_empty(), "docs/plans.md lacks {keywords:?}");
}

#[test]
fn the_parser_accepts_every_example_of_the_reference() {
    let page = page();
    page.split("```").nth(1).unwrap().trim_start_matches("text").parse::<Plan>().unwrap();
    for (heading, before, after) in [
        ("## Faults\n", "fault at 1s for 1s", ""),
        ("## Links\n", "", ""),
        ("## Triggers\n", "fault when anyone", "for 1s crash it"),
        ("## Operations\n", "op client 0", ""),
        ("## Expectations\n", "", ""),
    ] {
        let section = page.split_once(heading).unwrap().1.split("\n#").next().unwrap();
        let cells = section.lines().filter_map(|row| row.strip_prefix("| ")?.split(" |").next());
        let examples: Vec<&str> = cells.flat_map(|it| it.split('`').skip(1).step_by(2)).collect();
        assert!(examples.len() >= 2, "{heading}");
        for example in examples {
            let text = format!(
                "quorate plan 4\nnetwork connections\nauth on\nspare-machines 1\n{before} {example} {after}"
            );
            let plan: Plan = text.parse().unwrap();
            assert_eq!(plan.to_string().parse(), Ok(plan));
        }
    }
}
