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
const clock = { now: 0, computed: 0, runs: false, over: false, busy: false, isRestarting: false, last: 0 };
/// All that was told of the run, and how much of it is shown.
const nothing = () => ({ kinds: [], events: [], looks: [], states: [], timers: [], spans: [], faults: [],
  shown: 0, replayed: {}, done: null, spoiled: null, end: null });
let told = nothing();
/// What the checkers found, and when it could be seen.
let found = null;
let checkedOps = 0;

const reopen = () => ask({ open: { plan: planText(), bug: plan.bug, lesson: plan.lesson, flawed: plan.flawed } });

/// Applies a change to the plan, runs it from its beginning, and shows it as of a time. Only one thing at a time is
/// asked of the worker. Returns the error of an invalid plan, which leaves the current run as it is.
async function restart(change, now) {
  await idle();
  clock.busy = clock.isRestarting = true;
  const previous = { ...plan };
  Object.assign(plan, change);
  const opened = await reopen();
  if (opened.error) {
    Object.assign(plan, previous);
    clock.busy = clock.isRestarting = false;
    return complain(opened.error);
  }
  reopenVerdict();
  document.body.classList.remove("transcript");
  Object.assign(story, opened, { plan: planText() });
  told = nothing();
  [found, checkedOps, flights, clock.computed] = [null, 0, [], 0];
  await compute(now + AHEAD);
  clock.isRestarting = false;
  showAt(Math.min(now, clock.computed));
  clock.busy = false;
  showPlan();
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
  [told.kinds, told.spans, told.faults, told.done, told.spoiled] = [news.kinds, news.spans, news.faults, news.done, news.spoiled];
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
    chipsShown = "";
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
  // A spare machine has no lane until it is added.
  looks.forEach((look, member) => {
    const lane = laneOf.get(member), isSpare = look.state === "reserve";
    if (isSpare !== Boolean(lane.isSpare)) Object.assign(lane, { isSpare, shown: !isSpare });
  });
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
  const state = `${kinds.map(kind => kind.name)} ${lanes.map(lane => lane.shown)} ${say("Lanes")}`;
  if (state !== chipsShown) chips();
  chipsShown = state;
}

function showTime() {
  $("now").textContent = `${(clock.now / 1e6).toFixed(3)} s`;
  $("time").max = Math.max(clock.now, clock.computed);
  $("time").value = clock.now;
  $("run").textContent = clock.runs ? "❚❚" : "▶";
  $("undo").disabled = !plan.clicks.length;
  for (const id of ["before", "run", "after", "next-message", "time"]) $(id).disabled = awaitsPrediction();
  $("end").disabled = !canAct();
  showActions();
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
  clock.runs = on && !clock.over && !awaitsPrediction();
  showTime();
}

/// Goes to a time, which may lie ahead. A transcript has none.
async function goTo(time, ahead = AHEAD) {
  if (isTranscript() || awaitsPrediction()) return;
  run(false);
  await idle();
  clock.busy = true;
  if (time + ahead > clock.computed && !told.end) await compute(time + ahead);
  if (time < clock.now) reopenVerdict();
  showAt(Math.min(time, clock.computed));
  clock.busy = false;
}

/// The time of the next or last event of those that are shown in the lanes.
function eventBeside(by) {
  const passes = ([, , kind]) => kinds[kind].shown;
  if (by > 0) return told.events.slice(told.shown).find(passes)?.[0] ?? clock.computed;
  const before = told.events.slice(0, told.shown).filter(event => passes(event) && event[0] < Math.floor(clock.now));
  return before.at(-1)?.[0] ?? 0;
}

// ---- Clicks ---------------------------------------------------------------------------------------

/// After the plan's duration, all faults have ended, and the run only checks the recovery.
const canAct = () => !clock.over && !awaitsPrediction() && clock.now < story.duration;

/// Does something now. What was done later, if somebody has gone back in time, is not done any more.
async function act(action) {
  await idle();
  if (!canAct()) return;
  const at = Math.ceil(clock.now) + 1, wasWaiting = awaitsAction();
  const open = action.fault && !action.lasts && openFault(action.fault);
  const click = { at, ...action }, earlier = plan.clicks.filter(click => click.at <= clock.now);
  if (open) Object.assign(click, { fault: undefined, ends: open });
  else if (!action.setting) click.id = nextId();
  if (action.request) {
    const free = freeSince(action.client);
    click.think = free === null ? 0 : at - free;
  }
  if (!earlier.length && !plan.lesson) {
    clock.busy = true;
    click.base = (await ask({ truncate: { plan: plan.base, bug: plan.bug, at: at - 1 } })).plan;
    clock.busy = false;
  }
  if (await restart({ clicks: [...earlier, click] }, at)) return;
  if (wasWaiting) run(true);
  if (!clock.runs && action.campaigner !== undefined) await goToCampaign(action.campaigner);
}

/// A forced timeout takes effect at the member's next tick, which a paused run would not reach.
function goToCampaign(member) {
  const isRequest = ({ from, sent, kind }) => from === member && sent >= clock.now && /^(PreVote|RequestVote)$/.test(kinds[kind].name);
  return goTo(Math.min(flights.find(isRequest)?.sent ?? Infinity, clock.now + CAMPAIGN_WAIT));
}
const CAMPAIGN_WAIT = 100000;

async function undo() {
  await idle();
  const last = plan.clicks.at(-1);
  const hasSeenDamage = plan.hasSeenDamage && !plan.flawed;
  if (last && !isTranscript()) await restart({ clicks: plan.clicks.slice(0, -1), hasSeenDamage }, Math.min(clock.now, last.at));
}

async function endFaults() {
  await idle();
  await act({ setting: `duration ${Math.ceil(clock.now) + 1}us` });
  run(true);
}
