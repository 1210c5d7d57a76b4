// Does the task of each lesson by clicks, as a learner would, and tells the test what came of it. It is put
// behind the scripts of the page.

/// For each lesson: when, on what, and what is done there.
const CLICKS = {
  elections: [[4, "n3", "Crash"], [15]],
  "split-votes": [[12, "n1", "Crash"], [25]],
  log: [[4, "n1", "Crash"], [5, "c1", "Write"], [7, "n1", "Crash"], [12]],
  conflicts: [[4, "n3", "Isolate"], [4.2, "c2", "Write"], [12, "n3", "Isolate"], [15]],
  "figure-8": [[4, "n3", "Isolate"], [4.2, "c2", "Write"], [4.5, "n3", "Crash", "Isolate"],
    [7.1, "n1", "Isolate", "Crash"], [10.5, "n3", "Crash"], [20]],
  reads: [[4, "n3", "Slow clock", "Isolate"], [12]],
  snapshots: [[4, "n1", "Crash"], [5, "c1", "Write"], [6, "c1", "Write"], [7, "c1", "Write"],
    [8, "c1", "Write"], [10, "n1", "Crash"], [15]],
  membership: [[4, "n4", "Add to cluster"], [12]],
  revisions: [[4, "c0", "Read"], [5, "c1", "Read"], [6, "c0", "Compare-and-swap"],
    [7, "c1", "Compare-and-swap"], [10]],
  watches: [[4, "c0", "Watch"], [5, "n1", "Crash"], [7, "c1", "Write"], [12]],
  leases: [[4, "c0", "Grant 3 s lease"], [5, "c0", "Write with lease"], [15]],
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

const isDone = () => document.querySelector("#task .done") !== null;
const end = async () => { await press("end"); await goTo(60e6); };

async function tryAll() {
  const results = { sources: await checkFigure2() };
  for (const [lesson, clicks] of Object.entries(CLICKS)) {
    await openLesson(lesson);
    const before = isDone();
    await follow(clicks);
    const done = isDone();
    await end();
    results[lesson] = { done: done && !before, verdict: $("verdict").textContent, hash: told.end?.hash, plan: planText() };
  }

  // The judge stops this one, until fencing is switched on.
  await openLesson("fencing");
  await goTo(60e6);
  const broken = $("verdict").textContent;
  await press("do-fencing");
  await goTo(60e6);
  results.fencing = { done: isDone(), verdict: $("verdict").textContent, hash: told.end?.hash, plan: planText(), broken };

  // A planted bug shows itself at a moment of the run, and not only at its end.
  await open(usual());
  $("bug").value = "read-without-quorum";
  await $("bug").onchange();
  await follow([[4, "n3", "Slow clock", "Isolate"], [10, "c0", "Write"], [12, "c2", "Read"]]);
  run(true);
  while (clock.runs && clock.now < 20e6) await new Promise(done => setTimeout(done, 50));
  results.bug = { verdict: $("verdict").textContent, now: clock.now };

  // Undo takes the last click back; a link holds the whole plan.
  const clicks = plan.clicks.length, text = planText();
  await undo();
  results.undo = clicks - plan.clicks.length;
  results.link = await planOf(new URLSearchParams((await linkOf(text)).split("#")[1]).get("plan")) === text;

  // Each click has a number of its own, also if somebody has gone back, or has opened a plan with clicks.
  await open(usual());
  await follow([[4, "c0", "Write"], [5, "c0", "Write"], [6, "c0", "Write"]]);
  await follow([[4.5, "c1", "Write"], [7, "c1", "Write"], [8, "c1", "Write"]]);
  await open(planText());
  await follow([[9, "c2", "Write"]]);
  const numbers = [...planText().matchAll(/^op (\d+)/gm)].map(([, number]) => number);
  results.numbers = [numbers.length, new Set(numbers).size];

  // Each stored transcript can be opened.
  for (const name of Object.keys(library.transcripts)) {
    await openStored(name);
    if (!events.length) throw new Error(`${name} is empty`);
  }
  return results;
}

(async () => {
  while (!document.body.dataset.ready) await new Promise(done => setTimeout(done, 20));
  run(false);
  language = "en";
  speak();
  const results = await tryAll().catch(error => ({ error: `${error.stack}` }));
  await fetch("/results", { method: "POST", body: JSON.stringify(results) });
})();
addEventListener("error", event => fetch("/results", { method: "POST", body: JSON.stringify({ error: event.message }) }));
