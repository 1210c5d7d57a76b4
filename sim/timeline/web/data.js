"use strict";

// ---- The data of the run --------------------------------------------------------------------------

/// What is told of the run. The page of a finished run has all of it, in the playground it grows.
const story = JSON.parse(document.getElementById("story").textContent);
const $ = id => document.getElementById(id);
/// The playground speaks other languages as well.
let say = words => words;

/// Events as objects: place, number, at, lane (-1: outside), kind, text, cause, to (the lane of a send's
/// recipient), from (the send of an arrival), arrivals (of a send), op.
const events = [], eventOf = new Map();
const kinds = [], lanes = [], laneOf = new Map();
/// Operations as objects. Events tell their lane, begin and end, the history what they were about.
const ops = [], opOf = new Map(), lastOp = new Map();
/// The longest time that a message was in flight: arrows may begin so long before the view.
let slowest = 0;
let accused = [];
/// What the verdict is about: the operations that contradict each other, or the end of the run.
let verdictSpan = null;

/// Forgets everything, because another run begins.
function forget() {
  for (const list of [events, kinds, lanes, ops]) list.length = 0;
  for (const map of [eventOf, laneOf, opOf, lastOp]) map.clear();
  [slowest, accused, verdictSpan, selected, hovered] = [0, [], null, null, null];
  for (let member = 0; member < story.members; member++) laneFor(member);
}

function laneFor(id, name) {
  if (id < 0 || laneOf.has(id)) return;
  const member = id < story.members;
  const lane = { id, member, shown: true, y: 0, h: 0, from: Infinity, to: 0,
    isNamed: Boolean(name), name: name ?? (member ? `n${id + 1}` : `c${id - story.members}`) };
  laneOf.set(id, lane);
  lanes.push(lane);
  if (lanes.at(-2)?.id > id) lanes.sort((one, other) => one.id - other.id);
}

function takeKinds(named) {
  for (const [name, message] of named.slice(kinds.length)) {
    kinds.push({ at: kinds.length, name, message, count: 0, shown: !/^(Heartbeat|Disk)/.test(name) });
  }
}

/// Takes in new events. A lane is null, a number, or a number and a name. The details depend on the kind.
function takeEvents(rows) {
  for (const [at, where, kind, text, number, cause, details] of rows) {
    const [lane, name] = [where ?? -1].flat();
    const event = { place: events.length, number, at, lane, kind, text, cause: eventOf.get(cause) ?? null,
      from: null, arrivals: [], op: null, ...details };
    if (kinds[kind].message && !isSend(event) && event.cause) {
      event.from = event.cause;
      event.from.arrivals.push(event);
      slowest = Math.max(slowest, at - event.from.at);
    }
    events.push(event);
    eventOf.set(number, event);
    kinds[kind].count++;
    laneFor(lane, name);
    const own = laneOf.get(event.lane);
    if (own) [own.from, own.to] = [Math.min(own.from, at), at];
    takeOp(event);
  }
}

const isSend = event => event.to !== undefined;

/// A client's event may begin or end an operation.
function takeOp(event) {
  if (event.call !== undefined) {
    const op = opFor(event.call, event.at);
    Object.assign(op, { lane: event.lane, member: event.member ?? -1, asked: event.request });
    const last = lastOp.get(event.lane);
    if (last) last.next = op;
    lastOp.set(event.lane, op);
    event.op = op;
  } else if (opOf.has(event.returns)) {
    event.op = opOf.get(event.returns);
    Object.assign(event.op, { end: event.at, told: event.result });
    event.op.result ??= event.outcome;
  }
}

function opFor(number, begin) {
  if (!opOf.has(number)) {
    const op = { isOp: true, number, record: null, lane: null, member: -1, begin, end: null, result: null, asked: "", told: "",
      accused: false, next: null };
    opOf.set(number, op);
    ops.push(op);
  }
  return opOf.get(number);
}

/// Takes in what the checkers have read: operations with their requests and answers.
function takeRecords(records) {
  for (const record of records) {
    const op = opFor(record.op, record.invoked);
    op.record = record;
    op.result = Object.keys(record.outcome)[0];
    op.end ??= record.returned ?? null;
  }
}

function takeVerdict(verdict) {
  story.verdict = verdict;
  accused = verdict ? verdict.ops.map(number => opOf.get(number)).filter(Boolean) : [];
  accused.forEach(op => op.accused = true);
  const to = verdict?.time ?? story.end;
  verdictSpan = verdict && { from: Math.min(to, ...accused.map(op => op.begin)), to };
}

/// A pair as key=value, values without their padding.
const pair = kv => `${kv.key}=${(kv.value ?? "").replace(/^\.+|[:.…]+$/g, "") || '""'}`;

/// The outcome of an operation in a few words.
function resultOf(op) {
  if (!op.record) return say(op.told) || "…";
  const outcome = op.record.outcome[op.result];
  if (op.result === "unknown") return `? ${say(outcome)}`;
  if (op.result !== "ok") return say(`refused: ${outcome.message ?? JSON.stringify(outcome)}`);
  const body = Object.values(outcome)[0];
  const shown = body.kvs ? body.kvs.map(pair).join(" ") || "nothing" : "";
  const count = body.deleted !== undefined ? `${body.deleted} deleted` : "";
  const empty = body.count === 0 && !body.kvs ? "nothing" : "";
  const compared = outcome.txn ? `comparison ${body.succeeded ? "held" : "failed"}` : "";
  return [say(shown || count || empty || compared || "ok"), `r${body.revision}`].join(" ");
}

const seconds = micros => (micros / 1e6).toFixed(6);
const nameOf = event => event.lane < 0 ? "" : say(laneOf.get(event.lane).name);
const stampOf = event => `${String(event.number).padStart(5)} ${seconds(event.at).padStart(10)} ${nameOf(event).padEnd(3)} `;
const lineOf = event => stampOf(event) + say(event.text);
const isBad = event => Boolean(event.isViolation || event.isClue || event.op?.accused);

// ---- What is shown --------------------------------------------------------------------------------

let shown = [];          // events that pass the filters, by time
let selected = null;     // an event
let hovered = null;      // an event or an operation

/// Whether only the history of the violation's subjects is shown.
let showsHistory = false;
/// The events that match the search, but that a filter hides.
let hiddenMatches = [];

function filter() {
  sift();
  reveal(isShown(selected) ? selected.row : firstAfter(selected?.at ?? Math.max(view.from, 0)));
  layout();
  redraw();
}

const isShown = event => Boolean(event) && shown[event.row] === event;

function sift() {
  const words = $("search").value.toLowerCase().split(" ").filter(Boolean);
  const matches = event => words.every(word => `${event.number} ${nameOf(event)} ${say(event.text)}`.toLowerCase().includes(word));
  const passes = event => showsHistory ? event.isInHistory
    : kinds[event.kind].shown && (event.lane < 0 || laneOf.get(event.lane).shown);
  const found = words.length ? events.filter(matches) : events;
  shown = found.filter(passes);
  shown.forEach((event, row) => event.row = row);
  hiddenMatches = words.length ? found.filter(event => !passes(event)) : [];
  const hint = hiddenMatches.length ? `; ${hiddenMatches.length} ${say("more are hidden, and Enter shows them")}` : "";
  $("count").textContent = `${shown.length} / ${events.length}${hint}`;
  $("history")?.setAttribute("aria-pressed", showsHistory);
}

/// Turns on the filters that hide some events.
function unhide(hidden) {
  showsHistory = false;
  for (const event of hidden) {
    kinds[event.kind].shown = true;
    if (event.lane >= 0) laneOf.get(event.lane).shown = true;
  }
  chips();
  filter();
}

/// The first shown event at or after a time.
function firstAfter(at) {
  let low = 0, high = shown.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (shown[middle].at < at) low = middle + 1; else high = middle;
  }
  return low;
}

