// ---- Opening lessons, plans, transcripts and links ------------------------------------------------

let about = null, library = null;

const isTranscript = () => document.body.classList.contains("transcript");
const lessonNamed = name => about.lessons.find(lesson => lesson.name === name);
const usual = (name = "") => `${about.cluster}${lessonNamed(name)?.plan ?? about.freePlay}\n`;

/// Replaces the run. Like all functions here, it returns an error if the current run stays.
async function open(base, { start = 0, ...settings } = {}) {
  run(false);
  await idle();
  storeRun();
  const fresh = { ...NO_PROGRESS, base, warnings: [], clicks: [], bug: null, lesson: null };
  const error = await restart({ ...fresh, ...settings }, start);
  if (error) return error;
  show(clock.now - shortest * .8, clock.now + shortest * .2);
  choose({ member: 0 });
  describe(null);
  $("more").open = false;
}

/// Opens a text in free play, if the simulator accepts it.
async function openText(text, { bug = bugOfPlan(text), link = false } = {}) {
  const read = await ask({ read: { text: text.replace(/^\ufeff/, ""), link } });
  return read.error ? complain(read.error) : open(read.plan, { bug, warnings: read.warnings });
}

/// Begins a lesson, or free play, from its start.
function openLesson(name, progress = {}) {
  isHintOpen = false;
  const { flaw, start } = lessonNamed(name) ?? {};
  return open(usual(name), { lesson: name || null, bug: flaw?.fix.bug ?? null, flawed: Boolean(flaw), start, ...progress });
}

/// Continues where the user has left a lesson, paused. Without an earlier run, it begins the lesson.
async function resumeLesson(name) {
  storeRun();
  const isReload = !plan.base && !isTranscript();
  const stored = (isReload && loadRun(name, runOfTab)) || loadRun(name, storedRun(name));
  if (!stored || await open(stored.base, stored)) return begin(openLesson(name));
  clock.busy = true;
  await checkClients();
  showAt(clock.now);
  clock.busy = false;
}

/// What has been opened runs at once, unless it waits for the user.
const begin = async opened => { if (!await opened) runUnlessWaiting(); };

/// A lesson's own bug does not carry over to other runs.
function chosenBug() {
  const bug = $("bug").value || null;
  return bug === lessonNamed(plan.lesson)?.flaw?.fix.bug ? null : bug;
}

/// Without a seed, this opens one that fails with the current bug.
async function openSeed(seed) {
  const bug = seed === null ? $("bug").value || null : chosenBug();
  const drawn = await ask({ draw: { seed, bug } });
  return drawn.error ? complain(drawn.error) : openText(drawn.plan, { bug });
}

async function openFile(file) {
  try {
    return await openText(await textOfFile(file));
  } catch (error) {
    return complain(error.message);
  }
}

async function openStored(name) {
  if (Object.hasOwn(library.transcripts, name)) return openTranscript(name);
  if (Object.hasOwn(library.plans, name)) return openText(library.plans[name], { bug: chosenBug() });
  return complain("There is no such trace", name);
}

/// A golden transcript has no run behind it: it is shown as it is.
async function openTranscript(name) {
  run(false);
  await idle();
  storeRun();
  clock.busy = true;
  const text = library.transcripts[name], recorded = await ask({ transcript: { text } });
  document.body.classList.add("transcript");
  reopenVerdict();
  // A transcript does not say when members start.
  const spans = recorded.spans.filter(([, , , , role]) => role !== "down");
  Object.assign(story, { members: recorded.members, clients: 0, plan: text, spans, faults: recorded.faults, end: recorded.now });
  told = nothing();
  [clock.now, clock.computed, clock.over, told.end, looks, flights] = [recorded.now, recorded.now, true, {}, [], []];
  clock.busy = false;
  forget();
  takeKinds(recorded.kinds);
  takeEvents(recorded.events);
  [chips, filter, showAll, showCluster, showTime].forEach(step => step());
  describe(null);
  [$("lesson").selectedIndex, $("warnings").textContent, $("plan").value, $("more").open] = [-1, "", "", false];
  setAddress({ trace: name });
}

/// Brings everything up to date that names the run, so that a reload returns to it.
function showPlan() {
  const name = plan.lesson ?? "";
  [$("lesson").value, $("stored").value] = [name, ""];
  $("warnings").textContent = plan.warnings.join("\n");
  $("plan").value = planFile();
  $("link").hidden = true;
  lastLesson.set(name);
  setAddress({ lesson: name });
  storeRun();
}

function setAddress(fields) {
  const hash = `#${new URLSearchParams(fields)}`;
  if (location.hash !== hash) history.replaceState(null, "", hash);
}

async function openAddress() {
  const { href, hash } = location, asked = new URLSearchParams(hash.slice(1));
  let problem = null;
  if (asked.has("plan")) {
    const text = await planOf(asked.get("plan")).catch(() => null);
    const error = text === null ? "it is incomplete, or too large" : await openText(text, { bug: asked.get("bug"), link: true });
    if (!error) {
      // It stays a link to this run until the first action.
      history.replaceState(null, "", href);
      return runUnlessWaiting();
    }
    problem = ["The link does not contain a valid plan", error];
  } else if (asked.has("trace")) {
    if (!await openStored(asked.get("trace"))) return;
    problem = ["There is no such trace", asked.get("trace")];
  } else if (asked.get("lesson") && !lessonNamed(asked.get("lesson"))) {
    problem = ["There is no such lesson", asked.get("lesson")];
  }
  const name = asked.get("lesson") ?? lastLesson.get() ?? about.lessons[0].name;
  await resumeLesson(lessonNamed(name) ? name : "");
  if (problem) complain(...problem);
}
