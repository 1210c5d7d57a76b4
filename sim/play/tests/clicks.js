// Does the task of each lesson by clicks, as a learner would, and tells the test what came of it. It is put
// behind the scripts of the page.

const leaderOtherThan = member => () => looks.some((look, other) => other !== member && look.role === "leader");
const hasResponse = client => () => lastOp.get(story.members + client).end !== null;

/// Each lesson's hint: a thing and its actions, or a condition to wait for.
const HINTS = {
  elections: [leaderOtherThan(-1), ["n3", "Crash"]],
  "split-votes": [["n1", "Crash", "n2", "Force timeout", "n3", "Force timeout"]],
  "persistent-vote": [["n3", "Crash"], ["n3", "Crash"], ["n2", "Force timeout"]],
  log: [["n3", "Crash"], ["c0", "Write"], ["n3", "Crash"]],
  conflicts: [["n1", "Isolate"], ["c0", "Write"], leaderOtherThan(0), ["n1", "Isolate"]],
  "election-restriction": [["c0", "Write"], hasResponse(0), ["n3", "Force timeout"]],
  "figure-8": [["n1", "Isolate"], () => looks[0].commit >= 3, ["n1", "Crash"], ["n2", "Isolate"]],
  "pre-vote": [["n3", "Isolate"], () => looks[2].term >= 4, ["n3", "Isolate"]],
  // The first two reads are not in the hint, and must not end the lesson.
  reads: [["c0", "Read"], ["n1", "Isolate"], leaderOtherThan(0), ["c0", "Read"], ["c1", "Write"], hasResponse(1), ["c0", "Read"]],
  retries: [["c0", "Write"], hasResponse(0), leaderOtherThan(-1), ["c0", "Write"]],
  snapshots: [["n3", "Crash"], ...Array(4).fill(["c0", "Write"]), hasResponse(0), ["n3", "Crash"]],
  membership: [["n4", "Add to cluster"]],
  revisions: [["c0", "Read"], ["c1", "Read"], ["c0", "Compare-and-swap"], ["c1", "Compare-and-swap"]],
  watches: [["c2", "Watch"], ["n3", "Crash"], ["c0", "Write"]],
  leases: [["c0", "Grant 3 s lease"], ["c0", "Write with lease"]],
  fencing: [],
};

async function press(name) {
  const button = document.querySelector(`[data-key="${name}"]`) ?? $(name);
  if (!button || button.disabled) throw new Error(`there is no button ${name}`);
  const handler = button.onclick;
  await new Promise(done => {
    button.onclick = () => { button.onclick = handler; done(handler()); };
    button.click();
  });
  await idle();
}

async function follow(clicks) {
  for (const [at, thing, ...actions] of clicks) {
    await goTo(at * 1e6);
    if (thing) await press(thing);
    for (const action of actions) await press(`do-${action}`);
  }
}

function setLanguage(code) {
  language = code;
  speak();
}

const isDone = () => document.querySelector("#task .done") !== null;
const canFix = () => document.querySelector('[data-key="fix"]') !== null;
const end = async () => { if (!clock.over) await press("end"); await goTo(clock.now + 90e6); };

/// Advances as the page does at normal speed, until the condition holds.
async function waitFor(condition) {
  for (const limit = clock.now + 40e6; !condition();) {
    if (clock.over || clock.now > limit) throw new Error(`${plan.lesson}: ${condition} ${$("verdict").textContent}\n${planText()}`);
    await goTo(clock.now + 2e5);
    clock.busy = true;
    await checkClients();
    clock.busy = false;
  }
}

/// Follows a lesson's hint, with this many seconds before each step.
async function doLesson(name, pause) {
  await begin(openLesson(name));
  expect(`${name} waits for a prediction`, clock.runs, false);
  await press(`predict-${ANSWERS[name]}`);
  for (const step of HINTS[name]) {
    if (typeof step === "function") { await waitFor(step); continue; }
    if (!awaitsAction()) await goTo(clock.now + pause * 1e6);
    expect(`${name} is done too early`, isDone() || canFix(), false);
    expect(`${name} is called impossible`, texts("#task .obstacle"), []);
    for (const key of step) await press(/^[nc]\d$/.test(key) ? key : `do-${key}`);
  }
  if (plan.flawed) {
    await waitFor(canFix);
    if (name === "figure-8") expect("the lost put has succeeded", lastOp.get(story.members).result, "ok");
    if (name === "fencing") expect("lock clients", $("clients").textContent.includes(`${say("lock client")} 1`), true);
    expect(`${name} is done with its flaw`, isDone(), false);
    checkChinese();
    await press("fix");
  }
  await waitFor(isDone);
  if (name === "watches") expect("watcher", new RegExp(`c2 → n1 ${say("watches")} → \\S+ k1=\\d+ r2`).test($("clients").textContent), true);
  const explanation = `${say("You were right.")}${say("Why")}: ${LESSON_WORDS[language][name].why}`;
  expect("explanation", $("task").textContent.includes(explanation), true);
  await end();
  checkChinese();
  return { verdict: $("verdict").textContent, hash: told.end?.hash, plan: story.saved };
}

async function tryAll() {
  const results = { sources: await checkFigure2(), lessons: {} };
  for (const { name } of about.lessons) {
    setLanguage("zh");
    // A lease of 3 s does not wait for a slow user.
    await doLesson(name, name === "leases" ? 2 : 6);
    setLanguage("en");
    results.lessons[name] = await doLesson(name, 1);
  }

  // After a detour, a lesson says so, and can be started again.
  await begin(openLesson("persistent-vote"));
  await press("predict-0");
  await press("active-bug");
  expect("detour", $("task").textContent.includes("This lesson needs its planted bug."), true);
  await press("start-over");
  expect("start over", `${plan.bug} ${plan.prediction}`, "restart-forgets-vote 0");
  run(false);

  // A planted bug shows itself at a moment of the run, and not only at its end.
  await open(usual("reads"));
  $("bug").value = "read-without-quorum";
  await $("bug").onchange();
  await follow([[4, "n1", "Isolate"], [12, "c1", "Write"], [14, "c0", "Read"]]);
  run(true);
  while (clock.runs && clock.now < 20e6) await new Promise(done => setTimeout(done, 50));
  results.bug = { verdict: $("verdict").textContent, now: clock.now, badge: $("active-bug").textContent };

  // Undo takes the last click back; a link holds the whole plan.
  const clicks = plan.clicks.length, text = planText();
  await undo();
  results.undo = clicks - plan.clicks.length;
  results.link = await planOf(new URLSearchParams((await linkOf(text)).split("#")[1]).get("plan")) === text;

  // Each click has a number of its own, also if somebody has gone back, or has opened a plan with clicks.
  await open(usual());
  await follow([[4, "c0", "Write"], [5, "c0", "Write"], [6, "c0", "Write"]]);
  await follow([[4.5, "c1", "Write"], [7, "c1", "Write"], [8, "c1", "Write"]]);
  await openText(story.saved);
  await follow([[9, "c2", "Write"]]);
  const numbers = [...planText().matchAll(/^op (\d+)/gm)].map(([, number]) => number);
  results.numbers = [numbers.length, new Set(numbers).size];

  // Each stored transcript can be opened.
  for (const name of Object.keys(library.transcripts)) {
    await openStored(name);
    if (!events.length) throw new Error(`${name} is empty`);
  }
  await checkWork();
  return results;
}

(async () => {
  // The tests of reloading use the page in a frame.
  if (window !== top) return;
  while (!document.body.dataset.ready) await new Promise(done => setTimeout(done, 20));
  run(false);
  setLanguage("en");
  const results = await tryAll().catch(error => ({ error: `${error.stack}` }));
  await fetch("/results", { method: "POST", body: JSON.stringify(results) });
})();
addEventListener("error", event => fetch("/results", { method: "POST", body: JSON.stringify({ error: event.message }) }));
