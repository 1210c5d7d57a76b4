// ---- The simulator, in a worker -------------------------------------------------------------------

const worker = new Worker(URL.createObjectURL(new Blob([$("worker").textContent])));
const answers = new Map();
let questions = 0;
worker.onmessage = ({ data: [number, answer] }) => {
  answers.get(number)(JSON.parse(answer));
  answers.delete(number);
};
const ask = question => new Promise(answered => {
  answers.set(++questions, answered);
  worker.postMessage([questions, JSON.stringify(question)]);
});

// ---- Time -----------------------------------------------------------------------------------------

/// The run is computed ahead of what is shown, so that messages know when they will arrive.
const AHEAD = 1000000;
shortest = 8000000;
const JUDGED_EVERY = 2000000;
const clock = { now: 0, computed: 0, runs: false, over: false, busy: false, last: 0 };
/// All that was told of the run, and how much of it is shown.
const nothing = () => ({ kinds: [], events: [], looks: [], states: [], timers: [], spans: [], faults: [],
  shown: 0, replayed: {}, done: null, end: null });
let told = nothing();
/// What the checkers found, and when it could be seen.
let found = null;
let checkedOps = 0;

const reopen = () => ask({ open: { plan: planText(), bug: plan.bug, lesson: plan.lesson, flawed: plan.flawed } });

/// Runs the plan from its beginning, and shows it as of a time. Only one thing at a time is asked of the worker.
async function restart(now) {
  clock.busy = true;
  const opened = await reopen();
  if (opened.error) {
    clock.busy = false;
    return complain(opened.error);
  }
  Object.assign(story, opened, { verdict: null, explanation: null, plan: planText() });
  $("warnings").textContent = opened.warnings.join("\n");
  told = nothing();
  [found, checkedOps, flights, clock.over, clock.computed] = [null, 0, [], false, 0];
  await compute(now + AHEAD);
  showAt(now);
  clock.busy = false;
  $("plan").value = planText();
  $("share").textContent = say("Copy link");
}

/// Takes the run on to a time. If an assertion ends it, it is run again up to right before that.
async function compute(to) {
  let news = await ask({ run: { to: Math.round(to) } });
  if (news.ended === undefined) return takeIn(news);
  let [good, bad, words] = [clock.computed, to, news.ended];
  while (bad - good > 500) {
    const middle = Math.round((good + bad) / 2);
    await reopen();
    news = await ask({ run: { to: middle } });
    if (news.ended === undefined) { good = middle; [told, flights] = [nothing(), []]; takeIn(news); } else bad = middle;
  }
  told.end = { verdict: { invariant: "assertion", what: words, ops: [], members: [] }, explanation: null, ops: [] };
}

function takeIn(news) {
  const first = told.events.length;
  for (const list of ["events", "looks", "states", "timers"]) news[list].forEach(row => told[list].push(row));
  [told.kinds, told.spans, told.faults, told.done] = [news.kinds, news.spans, news.faults, news.done];
  clock.computed = news.now;
  if (news.end) told.end = news.end;
  news.events.forEach(([at, lane, kind, , , cause, details], place) => {
    if (details?.to !== undefined) {
      flights.push({ place: first + place, sent: at, arrives: null, from: lane, to: details.to, kind });
    } else if (news.kinds[kind][1]) {
      // Events are numbered from 1.
      const flight = flights.find(flight => flight.place === cause - 1);
      if (flight && !flight.arrives) flight.arrives = at;
    }
  });
}

/// Shows the run as it was at a time.
function showAt(now) {
  const rewinds = now < clock.now || !told.shown;
  if (rewinds) {
    const hidden = new Map(kinds.map(kind => [kind.name, kind.shown]));
    forget();
    [told.shown, told.replayed] = [0, { looks: 0, states: 0, timers: 0 }];
    takeKinds(told.kinds);
    kinds.forEach(kind => kind.shown = hidden.get(kind.name) ?? kind.shown);
    looks = Array.from({ length: story.members }, () => ({ state: "down", role: "", term: 0, commit: 0 }));
    [states, timers] = [looks.map(() => EMPTY_STATE), []];
  }
  takeKinds(told.kinds);
  clock.now = now;
  story.end = now;
  const upTo = (list, from, at) => { while (from < list.length && at(list[from]) <= now) from++; return from; };
  const shownBefore = told.shown;
  told.shown = upTo(told.events, told.shown, event => event[0]);
  takeEvents(told.events.slice(shownBefore, told.shown));
  for (const [list, current] of Object.entries({ looks, states, timers })) {
    const from = told.replayed[list];
    told.replayed[list] = upTo(told[list], from, change => change[0]);
    for (const [, member, value] of told[list].slice(from, told.replayed[list])) current[member] = value;
  }
  const past = list => list.filter(thing => thing[1] <= now).map(thing => thing.with(2, Math.min(thing[2], now)));
  [story.spans, story.faults] = [past(told.spans), past(told.faults)];
  if (found) takeRecords(found.ops.filter(op => opOf.get(op.op)?.end));
  const end = found?.verdict && now >= found.at ? found : told.end && now >= clock.computed ? told.end : null;
  if (end && !clock.over) conclude(end);
  sift();
  if (rewinds || told.shown !== shownBefore) showCluster();
  if (rewinds) describe(null);
  showChips();
  showTimers();
  showFlights();
  showTime();
  const span = view.to - view.from;
  const stays = clock.over && verdictSpan;
  if (!stays && (clock.runs || view.to < now || view.from > now)) show(now - span * .8, now + span * .2);
  if (clock.runs && shown.length) reveal(shown.length - 1);
  redraw();
}

/// The buttons that filter events, when there are others than before.
let chipsShown = "";
function showChips() {
  const state = `${kinds.map(kind => kind.name)} ${lanes.length}`;
  if (state !== chipsShown) chips();
  chipsShown = state;
}

function showTime() {
  $("now").textContent = `${(clock.now / 1e6).toFixed(3)} s`;
  $("time").max = Math.max(clock.now, clock.computed);
  $("time").value = clock.now;
  $("run").textContent = clock.runs ? "❚❚" : "▶";
  $("undo").disabled = !plan.clicks.length;
  $("end").disabled = clock.over || plan.clicks.some(click => click.setting?.startsWith("duration"));
  showTask();
}

/// Checks what clients have seen, whenever they have been told something new. What those say that take locks is not
/// in the lanes, so they are heard now and then.
async function checkClients() {
  const heard = ops.filter(op => op.end !== null).length + Math.floor(clock.now / JUDGED_EVERY);
  if (heard <= checkedOps || told.end) return;
  checkedOps = heard;
  const result = await ask({ check: null });
  if (result.ended !== undefined || result.error) return;
  // A lesson goes on to its damage, although the checker may have noticed the bug itself.
  const damage = plan.flawed && currentLesson()?.flaw.breaks;
  if (damage && result.verdict?.invariant !== damage) result.verdict = null;
  const accused = result.verdict ? result.ops.filter(op => result.verdict.ops.includes(op.op)) : [];
  const at = accused.length ? Math.max(...accused.map(op => op.returned ?? op.invoked)) : clock.now;
  found = { ...result, at };
  takeRecords(found.ops.filter(op => opOf.get(op.op)?.end));
  showClients();
}

async function frame(time) {
  const passed = Math.min(time - clock.last, 100) * 1000 * Number($("speed").value);
  clock.last = time;
  if (!clock.busy) {
    if (clock.runs) {
      const to = Math.min(clock.now + passed, clock.computed, found?.verdict ? Math.max(found.at, clock.now) : Infinity);
      if (to > clock.now || told.end || found?.verdict) showAt(to);
    }
    clock.busy = true;
    const ahead = AHEAD * Math.max(1, Number($("speed").value));
    if (!told.end && clock.computed < clock.now + ahead / 2) await compute(clock.now + ahead);
    await checkClients();
    clock.busy = false;
  }
  requestAnimationFrame(frame);
}

/// Waits until nothing is asked of the worker.
async function idle() {
  while (clock.busy) await new Promise(done => setTimeout(done, 5));
}

function run(on) {
  clock.runs = on && !clock.over;
  showTime();
}

/// Goes to a time, which may lie ahead. A transcript has none.
async function goTo(time, ahead = AHEAD) {
  if (document.body.classList.contains("transcript")) return;
  run(false);
  await idle();
  clock.busy = true;
  if (time + ahead > clock.computed && !told.end) await compute(time + ahead);
  if (time < clock.now) reopenVerdict();
  showAt(Math.min(time, clock.computed));
  clock.busy = false;
}

function reopenVerdict() {
  [clock.over, story.verdict, story.explanation] = [false, null, null];
  takeVerdict(null);
  $("verdict").textContent = "";
}

/// The time of the next or last event of those that are shown in the lanes.
function eventBeside(by) {
  const passes = ([, , kind]) => kinds[kind].shown;
  if (by > 0) return told.events.slice(told.shown).find(passes)?.[0] ?? clock.computed;
  const before = told.events.slice(0, told.shown).filter(event => passes(event) && event[0] < Math.floor(clock.now));
  return before.at(-1)?.[0] ?? 0;
}

// ---- Clicks ---------------------------------------------------------------------------------------

/// Does something now. What was done later, if somebody has gone back in time, is not done any more.
async function act(action) {
  await idle();
  const at = Math.ceil(clock.now) + 1, wasWaiting = awaitsAction() && !awaitsPrediction();
  const open = action.fault && !action.lasts && openFault(action.fault);
  const click = { at, ...action };
  if (open) Object.assign(click, { fault: undefined, ends: open });
  else if (!action.setting) click.id = nextId();
  if (action.request) {
    const free = freeSince(action.client);
    click.think = free === null ? 0 : at - free;
  }
  plan.clicks = [...plan.clicks.filter(click => click.at <= clock.now), click];
  reopenVerdict();
  await restart(at);
  if (wasWaiting) run(true);
}

async function undo() {
  await idle();
  const last = plan.clicks.pop();
  if (!last) return;
  reopenVerdict();
  await restart(Math.min(clock.now, last.at));
}

async function endFaults() {
  await act({ setting: `duration ${Math.ceil(clock.now) + 1}us` });
  run(true);
}

/// Rewrites a checker's verdict with the page's keys and times, and without the numbers of operations and rules.
const inPageWords = what => what.replace(/^(illegal|K\d): /, "").replace(/operation \d+ \(/g, "a request (")
  .replace(/"k0(\d)"/g, "k$1").replace(/(\d+) to (\d+) us\b/g, "$1 us to $2 us")
  .replace(/\b(\d+) ?us\b/g, (_, micros) => `${(micros / 1e6).toFixed(3)} s`);

function conclude(end) {
  clock.over = true;
  takeRecords(end.ops);
  takeVerdict(end.verdict && { ...end.verdict, what: inPageWords(end.verdict.what) });
  run(false);
  Object.assign(story, { explanation: end.explanation });
  showActions();
  const hash = end.hash ? `${say("run hash")} ${end.hash}` : "";
  tellVerdict(hash);
  $("verdict").classList.toggle("bad", Boolean(end.verdict));
  if (end.verdict && verdictSpan) showVerdict();
  select(null); // So that the explanation is seen.
}

function complain(words) {
  $("verdict").className = "bad";
  $("verdict").textContent = words;
}

// ---- Opening --------------------------------------------------------------------------------------

let about = null, library = null;

/// Returns the error of an invalid plan, which leaves the current run as it is.
async function open(base, { bug = null, lesson = null, start = 0, ...progress } = {}) {
  run(false);
  await idle();
  clock.busy = true;
  const { error } = await ask({ open: { plan: base, bug } });
  clock.busy = false;
  if (error) {
    complain(error);
    return error;
  }
  Object.assign(plan, NO_PROGRESS, progress, { base, clicks: [], bug, lesson });
  told = nothing();
  $("lesson").value = lesson ?? "";
  reopenVerdict();
  chosen = { member: 0 };
  document.body.classList.remove("transcript");
  view = { from: 0, to: shortest };
  await restart(start);
  describe(null);
}

const usual = (lesson = null) => `${about.cluster}${about.lessons.find(each => each.name === lesson)?.plan ?? ""}\n`;

/// Somebody who opens a plan asks as a further client: those that it has are busy.
function withOneMoreClient(text) {
  // A plan omits the default of three clients.
  if (!/^clients /m.test(text)) return `${text}clients 4\n`;
  return text.replace(/^clients (\d+)$/m, (_, clients) => `clients ${Math.min(Number(clients) + 1, 32)}`);
}

/// A golden transcript has no run behind it: it is shown as it is.
async function openTranscript(text) {
  run(false);
  await idle();
  plan.clicks = [];
  $("warnings").textContent = "";
  const recorded = await ask({ transcript: { text } });
  // A transcript does not say when members start.
  const spans = recorded.spans.filter(([, , , , role]) => role !== "down");
  Object.assign(story, { members: recorded.members, clients: 0, verdict: null, explanation: null, plan: text, spans,
    faults: recorded.faults, end: recorded.now });
  told = nothing();
  [clock.now, clock.computed, clock.over, told.end, looks, flights] = [recorded.now, recorded.now, true, {}, [], []];
  forget();
  takeKinds(recorded.kinds);
  takeEvents(recorded.events);
  $("verdict").textContent = "";
  document.body.classList.add("transcript");
  [chips, filter, showAll, showCluster, showTime].forEach(step => step());
  describe(null);
}

/// A value that outlives the page, unless the browser blocks storage.
const remembered = key => ({
  get() { try { return localStorage.getItem(key); } catch { return null; } },
  set(value) { try { localStorage.setItem(key, value); } catch { /* See above. */ } },
});
/// The lesson that was last opened, or "" for free play.
const lastLesson = remembered("quorate-lesson");

/// Removes a plan from the address, or a reload would return to it.
function forgetLink() {
  if (location.hash.includes("plan=")) history.replaceState(null, "", location.href.split("#")[0]);
}

async function openLink() {
  const asked = new URLSearchParams(location.hash.slice(1));
  const lesson = asked.get("lesson") ?? lastLesson.get() ?? about.lessons[0].name;
  const linked = asked.has("plan") ? await planOf(asked.get("plan")).catch(() => null) : undefined;
  const error = linked && await open(linked, { bug: asked.get("bug") });
  if (linked && !error) return;
  await openLesson(about.lessons.some(each => each.name === lesson) ? lesson : "");
  if (linked !== undefined) complain([say("The link does not contain a valid plan"), error].filter(Boolean).join(": "));
}
