//! The categories by which the page filters events other than messages.

/// Each category, and how the lines of a member in it begin. The first match applies.
/// The remaining lines, such as those of startup and shutdown, are under "Members".
const CATEGORIES: [(&str, &str); 10] = [
    ("Stderr", "prints "),
    ("Timers", "timer "),
    ("Writes", "writes #|has written #"),
    ("Disk", "create |reserve |write |sync|rename |remove |preallocates|shelf "),
    (
        "Faults",
        "is killed|loses |is spared|is needed|has lost|has rot|has an older|is cut off|\
                is let back|is disturbed|reads a corrupted",
    ),
    ("Raft", "leads |turns |persist |durable |tick |suspects |transfers |is now "),
    ("Connections", "speaks |tells of |has no way"),
    (
        "Clients",
        "request |answers |hub:|tells |fails |delays |responds |unpins |drops |\
                 completes |cancels ",
    ),
    (
        "Snapshots and backups",
        "capture|release |keep |kept |forget |install|begins a |archiver:|refuses i",
    ),
    ("Store", "appl|store|suspends |finishes |removes |evicts |loads |caches "),
];

/// Returns the category of a line, given without its time and its member or client.
pub(crate) fn of(text: &str, lane: Option<usize>, members: usize) -> &'static str {
    let begins = |prefixes: &str| prefixes.split('|').any(|prefix| text.starts_with(prefix));
    match lane {
        Some(lane) if lane < members => {
            CATEGORIES.iter().find(|(_, prefixes)| begins(prefixes)).map_or("Members", |it| it.0)
        }
        None if begins("begin fault|end fault|drop |heal|compact up to |the response to ") => {
            "Faults"
        }
        None if begins("output: ") => "Output",
        None if !begins("lock |observer ") => "Checks",
        Some(_) | None => "Clients",
    }
}
