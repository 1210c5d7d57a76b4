"use strict";

// ---- The data of the run --------------------------------------------------------------------------

/// What is told of the run. The page of a finished run has all of it, in the playground it grows.
const story = JSON.parse(document.getElementById("story").textContent);
const $ = id => document.getElementById(id);
/// The playground speaks other languages as well.
let say = words => words;

/// Events as objects: place, at, lane (-1: outside), kind, text, from (the send of an arrival),
/// arrivals (of a send), op.
const events = [];
const kinds = [], lanes = [], laneOf = new Map();
/// Operations as objects. Lines tell their lane, begin and end, the history what they were about.
const ops = [], opOf = new Map(), lastOp = new Map();
/// The longest time that a message was in flight: arrows may begin so long before the view.
let slowest = 0;
let accused = [];
/// What the verdict is about: the operations that contradict each other, or the end of the run.
let verdictSpan = null;

/// Forgets everything, because another run begins.
function forget() {
  for (const list of [events, kinds, lanes, ops]) list.length = 0;
  for (const map of [laneOf, opOf, lastOp]) map.clear();
  [slowest, accused, verdictSpan, selected, hovered] = [0, [], null, null, null];
  for (let member = 0; member < story.members; member++) laneFor(member);
}

function laneFor(id) {
  if (id < 0 || laneOf.has(id)) return;
  const member = id < story.members;
  const lane = { id, member, shown: true, y: 0, h: 0, from: Infinity, to: 0,
    name: member ? `n${id + 1}` : `c${id - story.members}` };
  laneOf.set(id, lane);
  lanes.push(lane);
  if (lanes.at(-2)?.id > id) lanes.sort((one, other) => one.id - other.id);
}

function takeKinds(named) {
  for (const [name, message] of named.slice(kinds.length)) {
    kinds.push({ at: kinds.length, name, message, count: 0, shown: !/^(Heartbeat|Disk)/.test(name) });
  }
}

/// Takes in new events, each as time, lane (or null), kind, and text, or the number of the send that arrives.
function takeEvents(rows) {
  for (const [at, lane, kind, said] of rows) {
    const event = { place: events.length, at, lane: lane ?? -1, kind, text: said, from: null, arrivals: [], op: null };
    if (typeof said === "number") {
      event.from = events[said];
      event.from.arrivals.push(event);
      event.text = event.from.text.replace(/^send/, "receive");
      slowest = Math.max(slowest, at - event.from.at);
    }
    events.push(event);
    kinds[kind].count++;
    laneFor(event.lane);
    const own = laneOf.get(event.lane);
    if (own) [own.from, own.to] = [Math.min(own.from, at), at];
    takeOp(event);
  }
}

/// A client's line begins or ends an operation: "asks n2 #7 put k1", "#7 ok at revision 3".
function takeOp(event) {
  if (event.lane < story.members) return;
  const asks = /^asks n(\d+) #(\d+) (.*)/.exec(event.text);
  const ends = /^#(\d+) (.*)/.exec(event.text);
  if (asks) {
    const op = opFor(Number(asks[2]), event.at);
    Object.assign(op, { lane: event.lane, member: asks[1] - 1, asked: asks[3] });
    const last = lastOp.get(event.lane);
    if (last) last.next = op;
    lastOp.set(event.lane, op);
    event.op = op;
  } else if (ends && opOf.has(Number(ends[1]))) {
    event.op = opOf.get(Number(ends[1]));
    Object.assign(event.op, { end: event.at, told: ends[2] });
    event.op.result ??= /^(refused|unknown)/.exec(ends[2])?.[0] ?? "ok";
  }
}

function opFor(number, begin) {
  if (!opOf.has(number)) {
    const op = { number, record: null, lane: null, member: -1, begin, end: null, result: null, asked: "", told: "",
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
  verdictSpan = !verdict ? null : accused.length
    ? { from: Math.min(...accused.map(op => op.begin)), to: Math.max(...accused.map(op => op.end ?? op.begin)) }
    : { from: verdict.time ?? story.end, to: verdict.time ?? story.end };
}

/// A pair as key=value, values without their padding.
const pair = kv => `${kv.key}=${(kv.value ?? "").replace(/^\.+|[:.…]+$/g, "") || '""'}`;

/// The outcome of an operation in a few words.
function resultOf(op) {
  if (!op.record) return op.told || "…";
  const outcome = op.record.outcome[op.result];
  if (op.result === "unknown") return `? ${outcome}`;
  if (op.result !== "ok") return `refused: ${outcome.message ?? JSON.stringify(outcome)}`;
  const body = Object.values(outcome)[0];
  const shown = body.kvs ? body.kvs.map(pair).join(" ") || "nothing" : "";
  const count = body.deleted !== undefined ? `${body.deleted} deleted` : "";
  const empty = body.count === 0 && !body.kvs ? "nothing" : "";
  const compared = outcome.txn ? `comparison ${body.succeeded ? "held" : "failed"}` : "";
  return [shown || count || empty || compared || "ok", `r${body.revision}`].join(" ");
}

const seconds = micros => (micros / 1e6).toFixed(6);
const nameOf = event => event.lane < 0 ? "" : laneOf.get(event.lane).name;
const lineOf = event => `${seconds(event.at).padStart(11)} ${nameOf(event).padEnd(3)} ${event.text}`;
/// The line at which the page of a real program opens.
const isClue = event => event.lane < 0 && /^(finding|first failed call): /.test(event.text);
const isBad = event => event.text.startsWith("violation of") || isClue(event) || (event.op?.accused ?? false);

// ---- What is shown --------------------------------------------------------------------------------

let shown = [];          // events that pass the filters, by time
let selected = null;     // an event
let hovered = null;      // an event or an operation

function filter() {
  sift();
  if (selected && shown[selected.row] === selected) reveal(selected.row);
  else reveal(firstAfter(Math.max(view.from, 0)));
  layout();
  redraw();
}

function sift() {
  const words = $("search").value.toLowerCase().split(" ").filter(Boolean);
  const passes = event => kinds[event.kind].shown
    && (event.lane < 0 || laneOf.get(event.lane).shown)
    && words.every(word => `${nameOf(event)} ${event.text}`.toLowerCase().includes(word));
  shown = events.filter(passes);
  shown.forEach((event, row) => event.row = row);
  $("count").textContent = `${shown.length} / ${events.length}`;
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

