// ---- The page of a finished run -------------------------------------------------------------------

/// The page of a failed application opens on this many calls.
const LAST_CALLS = 40;
/// That of a real program opens on this many microseconds before and after its first clue.
const AROUND_CLUE = 2e6;

/// Switches between the history of the violation's subjects and all events.
function toggleHistory() {
  showsHistory = !showsHistory;
  $("search").value = "";
  filter();
  if (showsHistory) showAround(Math.min(shown[0].at, verdictSpan.from), verdictSpan.to);
}

function openOnHistory() {
  story.history.forEach(number => eventOf.get(number).isInHistory = true);
  Object.assign($("history"), { hidden: false, onclick: toggleHistory });
  $("history").prepend(`History of ${story.subjects.join(", ") || "the failure"} `);
  keys.h = toggleHistory;
  toggleHistory();
}

function openOnApplication() {
  kinds.forEach(kind => kind.shown = /^(Application|Output|Faults|Checks)$/.test(kind.name));
  chips();
  showVerdict();
  const clue = events.find(event => event.isClue);
  if (clue) {
    show(clue.at - AROUND_CLUE, clue.at + AROUND_CLUE);
    select(clue, false);
  } else if (ops.length) {
    showAround((ops.at(-LAST_CALLS) ?? ops[0]).begin, verdictSpan.to);
  }
}

forget();
takeKinds(story.kinds);
takeEvents(story.events);
takeRecords(story.ops);
takeVerdict(story.verdict);
for (const [id, , , , , { event, text, isSkipped }] of story.faults) {
  if (isSkipped) eventOf.get(event).text = `fault ${id} ${text}`;
}
tellVerdict(`${ops.length} operations, ${events.length} events`);
$("filters").open = innerHeight > 800;
$("filters").ontoggle = redraw;
chips();
filter();
describe(null);
if (kinds.some(kind => kind.name === "Application")) {
  openOnApplication();
} else if (story.history?.length) {
  openOnHistory();
  const opening = view;
  showVerdict();
  show(opening.from, opening.to);
} else {
  showVerdict();
}
