// Checks that the page keeps a student's work, and that nothing on it misleads.

const obstacleText = () => texts("#task .obstacle").join();
const pressKey = (key, target = document.body) => target.dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: true }));

async function paste(text) {
  $("plan").value = text;
  await press("apply");
  const runs = clock.runs;
  run(false);
  return runs;
}

/// Words of the notation for messages, files and plans, and of the state in Figure 2.
const NOTATION = /\S*[=@#.>/_]\S*|\b[a-z]+[A-Z]\w*|\b[A-Z]\w*|\b[a-z]{1,3}\d+\b|\b(us|ms|s)\b/g;

/// In Chinese, no event, result or verdict of the current run has an English word.
function checkChinese() {
  if (language !== "zh") return;
  const verdict = [...$("verdict").childNodes].filter(node => node.nodeName !== "DETAILS").map(node => node.textContent);
  const sentences = [...events.map(event => say(event.text).replace(/ @\d+ [A-Z].*/, "")), ...story.faults.map(fault => say(fault[5].text)),
    ...texts("#clients small, #log-table small, .member .name"), verdict.join("").replace(/[0-9a-f]{16}/, "")];
  const english = sentences.filter(text => /[a-z]{2}/.test(text.replace(NOTATION, "")));
  expect(`English in ${plan.lesson}`, [...new Set(english)].slice(0, 5), []);
}

/// Runs functions in a second copy of the page, which can really be reloaded.
async function checkReloads() {
  localStorage.clear();
  const frame = make("iframe", { width: 1366, height: 650 });
  const inFrame = script => frame.contentWindow.eval(`(${script})()`);
  const load = async begin => {
    await new Promise(loaded => { frame.onload = loaded; begin(); });
    while (!frame.contentDocument.body.dataset.ready) await new Promise(done => setTimeout(done, 20));
  };
  const reload = () => load(() => frame.contentWindow.location.reload());
  const snapshot = () => inFrame(() => [plan.lesson, plan.prediction, story.saved, clock.now, $("task").textContent]);
  const survives = async (what, script) => {
    await inFrame(script);
    const before = snapshot();
    await reload();
    expect(`${what} after a reload`, snapshot(), before);
  };
  await load(() => document.body.append(Object.assign(frame, { src: "/#lesson=log" })));
  await survives("a prediction in another lesson", async () => {
    await Object.assign($("lesson"), { value: "membership" }).onchange();
    await press("predict-0");
    await goTo(3e6);
    await press("share");
  });
  await survives("a finished lesson", async () => {
    await follow([[3, "n4", "Add to cluster"]]);
    await waitFor(isDone);
    await goTo(2.5e6);
    expect("done after rewinding", isDone(), true);
  });
  await survives("a violation", async () => {
    await openPredicted("persistent-vote");
    await follow([[2, "n3", "Crash"], [3, "n3", "Crash"], [4, "n2", "Force timeout"]]);
    await waitFor(canFix);
  });
  await survives("free play from a link", async () => {
    await visit(new URL(await linkOf(usual("log"))).hash);
    await follow([[4, "c0", "Write"], [5, "n2", "Crash"], [6]]);
    expect("an outdated link", location.hash.includes("plan="), false);
  });
  const own = localStorage.getItem("quorate-run-");
  await survives("a link that was only opened", async () => {
    await visit(new URL(await linkOf(usual("reads"))).hash);
    run(false);
    showPlan();
  });
  expect("the user's own run", localStorage.getItem("quorate-run-"), own);
  await survives("a run that another tab has overwritten", async () => {
    await follow([[4, "c0", "Write"], [5]]);
    localStorage.setItem("quorate-run-", JSON.stringify({ ...plan, clicks: [] }));
  });
  expect("marks", inFrame(() => texts("#lesson option").filter(text => text.endsWith("✓"))), ["12. Membership changes ✓"]);
  localStorage.setItem("quorate-run-log", '{"base":"quorate plan 4","clicks":[{"fault":"oops"}],"warnings":[],"lesson":"log"}');
  await inFrame(() => resumeLesson("log"));
  expect("a damaged run", inFrame(() => [plan.lesson, plan.clicks]), ["log", []]);
  frame.remove();
}

async function checkMembers() {
  await openLesson("");
  await follow([[5, "n4", "Add to cluster"]]);
  await waitFor(() => card("n4", ".name")[0] === "n4learnerlearner");
  await follow([[9, "n2", "Erase disk"], [14, "n2"]]);
  expect("an erased member", [card("n2", ".name")[0], texts("#actions .notice")[0]?.includes("lost its vote")], ["n2rejected", true]);
  await follow([[14, "n2", "Remove from cluster"], [22, "n5", "Add to cluster"], [28]]);
  expect("voters", states[markedLeader()].voters, [1, 3, 4, 5]);
  await end();
  expect("verdict", $("verdict").textContent.startsWith("All invariants held"), true);

  await openLesson("");
  await follow([[5, "n1", "Crash"], [5.1, "n2", "Crash"], [6, "n4", "Add to cluster"], [11]]);
  expect("a change without a quorum", texts("#actions .notice")[0]?.startsWith("The membership has not changed"), true);
}

async function checkPlans() {
  await openPredicted("persistent-vote");
  await follow([[2, "n3", "Crash"], [3, "n3", "Crash"], [4, "n2", "Force timeout"]]);
  const violating = planFile();
  await openLesson("log");
  expect("a plan runs while a lesson waits", await paste(violating), true);
  await goTo(9e6);
  expect("a pasted plan keeps its bug", story.verdict?.invariant, "election safety");

  await paste(`# make sim PLAN=other\n${violating}`);
  expect("the last command counts", plan.bug, "restart-forgets-vote");
  await paste(usual("log").replace("clients 4", "clients 5"));
  expect("a plan without a bug", [plan.bug, plan.lesson, story.clients], [null, null, 5]);
  const valid = story.saved;
  for (const [line, error] of [["spare-machines 1", "publish-attributes"], ["fault at 1s for 1s crash 7", "does not exist"],
    ["clients 2", "already set"], ["fault at 700s for 1s crash 1", "duration"], ["falt oops", "falt"]]) {
    await paste(`${valid}${line}\n`);
    expect(line, [$("verdict").textContent.includes(error), story.saved], [true, valid]);
  }
  await goTo(9e6);
  expect("time after an invalid plan", clock.now, 9e6);

  await follow([[3, "n3", "Isolate"], [6, "n3", "Isolate"], [7, "c0", "Write"], [8, "n2", "Crash"], [9]]);
  await press("end");
  const saved = planFile();
  const utf16 = new Uint16Array([...`\ufeff${saved.replaceAll("\n", "\r\n")}`].map(letter => letter.charCodeAt(0)));
  expect("a file from Windows", [await openFile(new Blob([utf16])), planFile()], [undefined, saved]);
  await follow([[4, "n1", "Crash"]]);
  expect("later actions", story.saved.match(/^(fault 1\d{3}|op|duration) .*/gm).map(line => line.replace(/ \d+ at \S+/, "")),
    ["duration 600s", "fault for 3600s isolate 3 with 0 both drops", "fault for 3600s crash 1"]);
  await undo();
  expect("undo restores them", planFile(), saved);

  await openLesson("election-restriction");
  $("seed").value = "18446744073709551615";
  await $("by-seed").onsubmit(new Event("submit"));
  run(false);
  expect("a lesson's bug stays behind", plan.bug, null);
  expect("the largest seed", story.saved, (await ask({ draw: { seed: $("seed").value } })).plan);
  $("more").open = true;
  await openStored(Object.keys(library.transcripts)[0]);
  $("more").open = true;
  expect("a trace has no plan to save", [$("save").offsetHeight, $("plan").value], [0, ""]);
}

async function checkDetours() {
  await openLesson("log");
  await Promise.all([run(true), goTo(5e6), nextMessage()]);
  expect("time without a prediction", [clock.now, clock.runs, all("#actions button:enabled").length], [2e6, false, 0]);

  await openPredicted("persistent-vote");
  await follow([[2, "n3", "Crash"], [3, "n2", "Force timeout"]]);
  expect("a forced timeout while paused", looks[1].role, "candidate");
  for (const [name, clicks] of [
    ["persistent-vote", [[2, "n3", "Crash"], [3, "n2", "Force timeout"], [6]]],
    ["election-restriction", [[3, "c0", "Write"], [5, "n2", "Force timeout"], [9]]],
    ["figure-8", [[3, "n2", "Isolate"], [20]]],
  ]) {
    await openPredicted(name);
    await follow(clicks);
    expect(`a detour in ${name}`, obstacleText(), "After these steps, the task can no longer be done.");
  }

  for (const [name, clicks, text] of [
    ["membership", [[3, "n2", "Remove from cluster"], [12]], "The cluster has lost a member that this lesson relies on."],
    ["retries", [[3, "n2", "Transfer leadership here"], [12]], "n1 will crash only as the leader. Transfer leadership back to it, or start over."],
    ["retries", [[3, "c1", "Write"], [12]], "The crash that this lesson needs has already happened."],
    ["retries", [[3, "c0", "Write"], [12]], ""],
    ["persistent-vote", [[2, "n3", "Crash"], [3, "n3", "Crash"], [4, "n3", "Pause"], [4.1, "n2", "Force timeout"], [8]], ""],
  ]) {
    await openPredicted(name);
    await follow(clicks);
    expect(`other steps in ${name}`, obstacleText(), text);
  }

  await openPredicted("election-restriction");
  await follow([[3, "c0", "Write"], [4, "n1", "Isolate"], [5, "n3", "Force timeout"], [9]]);
  expect("an assertion", $("verdict").childNodes[1].textContent.includes("because the planted bug"), true);
  setLanguage("zh");
  expect("a verdict in Chinese", $("verdict").textContent.startsWith("违反 断言"), true);
  setLanguage("en");
  expect("and back", $("verdict").textContent.startsWith("Violation of assertion"), true);
}

async function checkControls() {
  await openPredicted("log");
  pressKey(" ", $("time"));
  expect("Space on the slider", clock.runs, true);
  run(false);
  for (const close of [() => pressKey("Escape", $("seed")), () => $("task").dispatchEvent(new Event("pointerdown", { bubbles: true }))]) {
    $("more").open = true;
    close();
    expect("the menu is open", $("more").open, false);
  }
  const colour = () => document.querySelector(".member.leader").style.background, light = colour();
  Object.defineProperty(colourScheme, "matches", { value: true, configurable: true });
  colourScheme.dispatchEvent(new Event("change"));
  expect("cards follow the dark mode", colour() === light, false);
  delete colourScheme.matches;
  readColours();
}

async function checkLayout() {
  const overlap = (a, b) => Math.min(a.right, b.right) - Math.max(a.left, b.left) > 1 && Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 1;
  for (const count of [3, 4, 5, 6, 7]) {
    await open(`${usual("log")}members ${count}\n`);
    await follow([[1, "c0", "Write"]]);
    for (let time = 0; time < 1.6e6; time += 4e4) {
      await goTo(time);
      const covers = part => all(".member").some(it => it !== part && overlap(it.getBoundingClientRect(), part.getBoundingClientRect()));
      expect(`overlaps among ${count} members at ${time}`, all(".member, .link, .flight").filter(covers).map(it => it.dataset.key), []);
      expect(`${count} members fit`, $("controls").scrollHeight <= $("controls").clientHeight + 1, true);
    }
  }
}

async function checkWork() {
  for (const check of [checkMembers, checkPlans, checkDetours, checkControls, checkLayout, checkReloads]) await check();
}
