use crate::catalog::Catalog;
use crate::workspace::Files;
use crate::{Result, patch};

const SOURCE: &str = r##"impl<'a> Log<'a> {
    fn skip(text: impl Text) -> [char; 1] { text.is("}\"", r#""}"#); ['}'] }
    fn commit(&mut self) {
        if self.quorum // self.own_term }
            && self.own_term {
            self.advance(
                1,
            );
        }
    }
}
impl Other { fn commit() { self.own_term } }
"##;

fn apply(bugs: &str) -> Result<String> {
    let mut catalog = Catalog::default();
    catalog.parse("test.bugs", &format!("bug first\n{bugs}"))?;
    let mut files = Files::from([("core/src/log.rs".into(), SOURCE.into())]);
    patch::apply(&catalog.edits, &mut files)?;
    Ok(files.into_values().collect::<String>().replace("crate::switch::is_active", "on"))
}

#[test]
fn edits_match_tokens_and_keep_line_numbers() {
    for (edit, expected) in [
        (
            "in core Log::commit\n- self.own_term\n+ true",
            "&& (if on(0) { true } else { self.own_term }) {",
        ),
        (
            "in core::log commit\n- self.advance(1);",
            "{ if on(0) { } else { self.advance( 1, ); } }",
        ),
        (
            "in core Log::commit\n+ a(); // Comment\n+ b();",
            "self) {if on(0) { a(); b(); } else { } if",
        ),
        ("in core commit\n  advance(1);\n+ a();", "); if on(0) { a(); } else { }}"),
        ("always in core commit\n- advance(1)\n+ set(ACTIVE)", "self. set(on(0)) ;"),
        ("after core Log::skip\n+ fn helper() {}", "['}'] } fn helper() {} fn commit"),
        (
            "in core commit\n- 1\n+ 2\nbug second\nin core commit\n- self.advance(1);",
            "if on(1) { } else { self.advance( (if on(0) { 2 } else { 1 }), ); }",
        ),
    ] {
        let edited = apply(edit).unwrap();
        assert_eq!(edited.lines().count(), SOURCE.lines().count(), "{edited}");
        let edited = edited.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(edited.contains(expected), "{edit}\n{edited}");
    }
}

#[test]
fn an_edit_that_does_not_apply_is_reported() {
    for (edit, expected) in [
        ("in core Log::gone\n- 1", "core has no item Log::gone"),
        ("in core::store commit\n- 1", "core::store has no item commit"),
        ("in core Log::commit\n- self.own", "Log::commit does not contain `self.own`"),
        ("in core commit\n- self.own_term", "it matches 2 times"),
        ("in core commit\n- self.quorum &&\nin core commit\n- && self", "overlaps test.bugs:4"),
        ("bug two words", "unexpected line"),
        ("seed soon", "unexpected line"),
        ("- 1", "unexpected line"),
    ] {
        let error = apply(edit).unwrap_err().to_string();
        assert!(error.starts_with("test.bugs:2: ") && error.contains(expected), "{error}");
    }
}

#[test]
fn every_bug_needs_an_edit_and_a_description() {
    let mut catalog = Catalog::default();
    catalog
        .parse(
            "",
            "bug complete\nabout Text.\nin core f\n- 1\nbug absent\nbug terse\nin core f\n- 2",
        )
        .unwrap();
    assert_eq!(
        catalog.check_complete().unwrap_err().to_string(),
        "bug absent has no edit in sim/bugs\nerror: bug terse has no description in sim/bugs"
    );
}

#[test]
fn a_name_belongs_to_one_bug() {
    let twice = "bug first\nabout One.\nbug first\nabout Two.";
    let error = Catalog::default().parse("test.bugs", twice).unwrap_err();
    assert_eq!(error.to_string(), "test.bugs:4: test.bugs already defines a bug first");
}
