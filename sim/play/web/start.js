// ---- Language, lesson, buttons --------------------------------------------------------------------

let language = (navigator.language ?? "").startsWith("zh") ? "zh" : "en";
say = words => language === "zh" ? CHINESE[words] ?? words : words;

function speak() {
  document.documentElement.lang = language;
  $("language").textContent = language === "zh" ? "English" : "中文";
  document.querySelectorAll("[data-say]").forEach(element => element.textContent = say(element.dataset.say));
  const lessons = about.lessons.map(({ name }, place) =>
    make("option", { value: name, textContent: `${place + 1}. ${LESSON_WORDS[language][name][0]}` }));
  $("lesson").replaceChildren(make("option", { value: "", textContent: say("Free play") }), ...lessons);
  $("lesson").value = plan.lesson ?? "";
  taskShown = "";
  showTask();
  if (looks.length) showCluster();
  describe(selected);
}

let taskShown = "";
function showTask() {
  const done = told.done !== null && told.done <= clock.now;
  const state = `${plan.lesson} ${plan.bug} ${done} ${language}`;
  if (!about || taskShown === state) return;
  taskShown = state;
  const lesson = about.lessons.find(lesson => lesson.name === plan.lesson);
  if (!lesson) return showBug();
  const [, idea, task, hint] = LESSON_WORDS[language][lesson.name];
  const next = about.lessons[about.lessons.indexOf(lesson) + 1];
  const parts = [make("p", { textContent: idea }),
    make("p", {}, make("b", { textContent: `${say("Task")}: ` }), task),
    make("details", {}, make("summary", { textContent: say("Hint") }), make("p", { textContent: hint })),
    make("small", { textContent: `${say("Further reading")}: ${lesson.source}, ${lesson.file}` })];
  if (lesson.plan.includes("unfenced 1")) {
    const fence = make("button", { textContent: say("Enable fencing"), onclick: switchFencing });
    fence.dataset.key = "do-fencing";
    parts.push(fence);
  }
  if (done) {
    const more = next && make("button", { textContent: say("Next lesson"), onclick: () => begin(openLesson(next.name)) });
    parts.push(make("p", { className: "done" }, `✓ ${say("Done")} `, more ?? ""));
  }
  $("task").replaceChildren(...parts);
}

/// What a planted bug does, for those who look for a run that shows it.
function showBug() {
  const bug = about.bugs.find(([name]) => name === plan.bug);
  if (!bug) return $("task").replaceChildren();
  const hint = make("button", { textContent: say("Load a failing run"), onclick: () => begin(drawSeed(null)) });
  $("task").replaceChildren(make("p", {}, make("b", { textContent: `${say("Planted bug")}: ${bug[0]}` })),
    make("p", { textContent: bug[1], lang: "en" }),
    make("p", {}, make("b", { textContent: `${say("Task")}: ` }), say("Find a schedule that violates an invariant."), " ", hint));
}

function openLesson(name) {
  lastLesson.set(name);
  return open(usual(name), { lesson: name || null });
}

async function switchFencing() {
  await open(usual(plan.lesson).replace("unfenced 1", "unfenced 0"), { lesson: plan.lesson });
  run(true);
}

async function openStored(name) {
  if (library.transcripts[name]) return openTranscript(library.transcripts[name]);
  if (library.plans[name]) await open(withOneMoreClient(library.plans[name]), { bug: $("bug").value || null });
}

async function drawSeed(seed) {
  const bug = $("bug").value || null;
  const drawn = await ask({ draw: { seed, bug } });
  if (drawn.error) return complain(drawn.error);
  await open(withOneMoreClient(drawn.plan), { bug });
}

/// Whoever opens something wants to see it run.
const begin = async opened => { await opened; run(true); };
$("lesson").onchange = () => begin(openLesson($("lesson").value));
$("language").onclick = () => { language = language === "zh" ? "en" : "zh"; speak(); };
$("by-seed").onsubmit = submitted => { submitted.preventDefault(); begin(drawSeed(Number($("seed").value))); };
$("stored").onchange = () => begin(openStored($("stored").value));
$("bug").onchange = async () => {
  plan.bug = $("bug").value || null;
  await idle();
  reopenVerdict();
  await restart(clock.now);
  showTask();
};
$("hint").onclick = () => { if ($("bug").value) begin(drawSeed(null)); };
$("file").onchange = async () => { if ($("file").files[0]) begin(open(await $("file").files[0].text(), { bug: plan.bug })); };
$("apply").onclick = () => begin(open($("plan").value, { bug: plan.bug, lesson: plan.lesson }));
$("save").onclick = () => make("a", { download: "my.plan", href: URL.createObjectURL(new Blob([planText()])) }).click();
$("share").onclick = async () => {
  const link = await linkOf(planText());
  history.replaceState(null, "", link);
  // A page that was opened from a file may not write there.
  await navigator.clipboard?.writeText(link).catch(() => {});
  $("share").textContent = say("The link is in the address bar");
};
$("run").onclick = () => run(!clock.runs);
$("before").onclick = () => goTo(eventBeside(-1));
$("after").onclick = () => goTo(eventBeside(1));
$("time").oninput = () => goTo(Number($("time").value));
$("next-message").onclick = nextMessage;
$("undo").onclick = undo;
$("end").onclick = endFaults;
Object.assign(keys, { " ": () => run(!clock.runs), ".": () => $("after").click(), ",": () => $("before").click(), m: nextMessage });
addEventListener("keydown", press => {
  if (!press.ctrlKey || press.key !== "z" || press.target.matches("input, textarea")) return;
  press.preventDefault();
  undo();
});
// Whoever points at the past wants it to stand still.
for (const part of [picture, overview, list]) part.addEventListener("pointerdown", () => run(false));
addEventListener("resize", () => { if (looks.length) showCluster(); });
addEventListener("hashchange", openLink);

(async () => {
  worker.postMessage({ program: await unpack("core") });
  library = JSON.parse(new TextDecoder().decode(await unpack("library")));
  about = await ask({ about: null });
  const options = names => names.map(name => make("option", { value: name, textContent: name.replace(/_/g, " ") }));
  const group = (label, names) => make("optgroup", { label }, ...options(names));
  $("stored").append(make("option", { value: "", textContent: "–" }),
    group("traces/regressions", Object.keys(library.plans)), group("traces", Object.keys(library.transcripts)));
  $("bug").append(make("option", { value: "", textContent: "–" }), ...options(about.bugs.map(([name]) => name)));
  speak();
  await openLink();
  run(true);
  requestAnimationFrame(frame);
  document.body.dataset.ready = "yes";
})();
