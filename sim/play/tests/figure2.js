// Checks what the page displays of Figure 2. Every check runs while paused at a fixed virtual time.

const all = selector => [...document.querySelectorAll(selector)];
const texts = selector => all(selector).map(element => element.textContent);
const card = (member, selector) => texts(`[data-key="${member}"] ${selector}`);

function expect(what, actual, expected) {
  const [got, wanted] = [actual, expected].map(value => JSON.stringify(value));
  if (got !== wanted) throw new Error(`${what}: expected ${wanted}, got ${got}`);
}

/// A member's entries as index@term, then the indexes above its commit, match and next markers.
function displayedLog(member) {
  const indexOf = cell => cell ? Number($("log-table").rows[0].cells[cell.cellIndex].textContent) : null;
  const markers = ["commit", "match", "next"].map(name => indexOf(all(`#log-${member} .${name}`)[0]));
  expect("values match markers", texts(`#log-${member} .value`).map(text => Number(text) || null), markers);
  return [all(`#log-${member} .entry`).map(it => `${indexOf(it.parentNode)}@${it.firstChild.textContent}`).join(" "), ...markers];
}

const openPredicted = name => openLesson(name, { prediction: 0 });

const displayedFunctions = () => all("#rule figure").map(figure => figure.ariaLabel);

async function stepTo(name) {
  do await press("next-message"); while (texts("#rule h3 b")[0] !== name && clock.now < 20e6);
  expect("selected message", texts(".flight.chosen"), [name]);
}

async function checkElection() {
  await openPredicted("elections");
  const timeLeft = member => Math.round(1000 * parseFloat(card(member, ".timer b")));
  await goTo(1e6);
  const members = ["n1", "n2", "n3"], before = members.map(timeLeft);
  await goTo(1.5e6);
  expect("timers run down", members.map((member, at) => before[at] - timeLeft(member)), [500, 500, 500]);
  expect("the winner has the shortest timer", Math.min(...before), before[2]);

  await stepTo("RequestVote");
  const votedFor = () => members.flatMap(member => card(member, ".voted-for b"));
  expect("votedFor during the election", votedFor(), ["null", "null", "n3"]);
  expect("votes received", card("n3", ".votes .granted"), ["3"]);
  expect("handlers", displayedFunctions(), ["handle_request_vote", "grant_vote", "observe_term", "advance_term"]);
  expect("arguments", texts("#rule h3 code"), ["lastLogIndex=1 lastLogTerm=1"]);
  const sources = all("#rule figure").map(figure => [...figure.children].map(part => part.textContent));

  await goTo(4e6);
  expect("votedFor after the election", votedFor(), ["n3", "n3", "n3"]);
  expect("the leader has no timer", card("n3", ".timer"), []);
  expect("heartbeats reset the timer", timeLeft("n1") > 1400, true);
  await goTo(1e6);
  expect("rewinding", [members.map(timeLeft), votedFor(), displayedFunctions()], [before, ["null", "null", "null"], []]);
  return sources;
}

async function checkLogs() {
  await openPredicted("conflicts");
  await follow([[4, "c0", "Write"], [4.05]]);
  expect("leader before the commit", displayedLog("n1"), ["1@1 2@2 3@2", 2, null, null]);
  expect("contents", texts("#log-n1 .entry small"), ["config", "no-op", "put k1"]);
  expect("follower with an entry in flight", displayedLog("n3"), ["1@1 2@2", 2, 2, 4]);
  await press(all(".flight").find(flight => flight.textContent === "AppendEntries").dataset.key);
  expect("handlers", displayedFunctions(), ["handle_append_entries", "check_consistency", "truncate_conflicts"]);
  await press("drop");
  await goTo(4.3e6);
  expect("only one follower has missed it", ["n2", "n3"].map(member => displayedLog(member)[0]), ["1@1 2@2", "1@1 2@2 3@2"]);
  expect("the plan has the drop", / drop 1>2 sent \d+us nth 1\n/.test(planText()), true);
  await goTo(8e6);
  expect("follower after the commit", displayedLog("n2"), ["1@1 2@2 3@2", 3, 3, 4]);
  expect("state machine", card("n2", ".machine"), ["rev 2k1=1001 v1"]);

  await openPredicted("conflicts");
  await follow([[4, "n1", "Isolate"], [4.2, "c0", "Write"], [4.5, "n2", "Force timeout"], [6]]);
  expect("conflicting entry", displayedLog("n1").slice(0, 2), ["1@1 2@2 3@2", 2]);
  await follow([[6, "n1", "Isolate"], [10]]);
  // Entry 4 is the overwritten write, which n1 has forwarded to the new leader.
  expect("repaired log", displayedLog("n1"), ["1@1 2@2 3@3 4@3", 4, 4, 5]);
  expect("columns of a long log", logColumns([2, 30], 6).slice(0, 5), [null, 2, null, 25, 26]);
}

async function checkMembership() {
  await openPredicted("membership");
  await follow([[3, "n4", "Add to cluster"]]);
  for (const expected of ["learner", "joint", "voter"]) await waitFor(() => card("n4", ".name small")[0] === expected);
}

/// A deposed leader's heartbeat, selected in the timeline, is rejected for its term.
async function checkStaleTerm() {
  await openPredicted("reads");
  await follow([[4, "n1", "Isolate"], [12, "link-1-3", "Drop n3 → n1"],
    [12.1, "link-1-2", "Drop n2 → n1"], [12.2, "n1", "Isolate"], [16]]);
  select(events.findLast(event => event.text.startsWith("receive 1 -> 3 @2 Heartbeat ")));
  expect("handlers", displayedFunctions(), ["reject_stale"]);
}

/// Every text has a translation, and the task and all actions are in the window.
async function checkPage() {
  const shape = words => Object.entries(words).map(([name, it]) => [name, Object.keys(it), it.choices.length]);
  expect("lessons in Chinese", shape(LESSON_WORDS.zh), shape(LESSON_WORDS.en));
  const source = $("page").text;
  const said = [...source.matchAll(/\b(?:say|paragraph)\("([^"]+)"[,)]/g)].map(([, words]) => words);
  const labels = [{ member: 0 }, { client: 0 }].flatMap(actionsOf).map(([name]) => name);
  const used = [...said, ...labels, ...all("[data-say]").map(it => it.dataset.say), ...all("#bug optgroup").map(it => it.label),
    ...all("[data-label]").map(it => it.dataset.label), ...about.invariants, ...Object.values(RULES).map(([section]) => section)];
  expect("without Chinese", used.filter(words => inChinese(words) === words && !/^(§|Quorate$)/.test(words)), []);
  for (const { name } of about.lessons) {
    await openLesson(name);
    const isCutOff = panel => panel.scrollHeight > panel.clientHeight + 1 || panel.getBoundingClientRect().bottom > innerHeight;
    expect(`${name} is cut off at ${innerWidth}×${innerHeight}`, all(".panel").filter(isCutOff).map(it => it.id), []);
  }
}

async function visit(hash) {
  history.replaceState(null, "", `/${hash}`);
  await openAddress();
  run(false);
  return $("lesson").value;
}

async function checkLinks() {
  expect("lesson link", await visit("#lesson=figure-8"), "figure-8");
  expect("later visit", await visit(""), "figure-8");
  const { saved } = story;
  expect("shared link", [await visit(new URL(await linkOf(saved)).hash), story.saved, plan.bug], ["", saved, "commit-older-term"]);

  const old = "quorate plan 3\nvalue-cache off\nduration 9s\nduration 5s\n";
  expect("link in format 3", [await visit(new URL(await linkOf(old)).hash), story.duration], ["", 5e6]);
  const { textContent, offsetHeight } = $("warnings");
  expect("visible warning", textContent.includes("value-cache no longer exists") && offsetHeight > 0, true);
  await visit("#lesson=elections");
  expect("warnings of a lesson", $("warnings").offsetHeight, 0);
  await visit(new URL(await linkOf("#".repeat(9 << 20))).hash);
  expect("huge link", $("verdict").textContent.includes("too large"), true);
}

/// Returns the location and text of the displayed source excerpts.
async function checkFigure2() {
  expect("first visit", $("lesson").value, "elections");
  expect("every handler has a rule", Object.keys(RULES).sort(), Object.keys(library.handlers).sort());
  const sources = await checkElection();
  await checkLogs();
  await checkStaleTerm();
  await checkMembership();
  await checkLinks();
  await checkPage();
  return sources;
}
