// ---- Colours --------------------------------------------------------------------------------------

let ink = {};
let dark = false;
const colourScheme = matchMedia("(prefers-color-scheme: dark)");
function readColours() {
  dark = colourScheme.matches;
  const style = getComputedStyle(document.documentElement);
  for (const name of ["paper", "raised", "ink", "faint", "line", "accent", "ok", "bad", "open", "select"]) {
    ink[name] = style.getPropertyValue(`--${name}`).trim();
  }
}

const RESPONSE = /(Responses?|Accepted|Rejected|Ack)$/;
/// Requests and their responses have the same hue, such as AppendEntries and AppendAccepted.
const stem = name => name.replace(RESPONSE, "").replace(/^Install|(Entries|Requests?|Chunk)$/, "");
const stems = [];
function family(kind) {
  if (!stems.includes(stem(kind.name))) stems.push(stem(kind.name));
  return stems.indexOf(stem(kind.name));
}
function kindColour(kind) {
  if (!kind.message || stem(kind.name) === "Heartbeat") return ink.faint;
  const hue = (215 + 137.5 * family(kind)) % 360;
  const isResponse = RESPONSE.test(kind.name);
  const light = dark ? (isResponse ? 74 : 64) : (isResponse ? 50 : 38);
  return `hsl(${hue} 65% ${light}%)`;
}

function termColour(term, leads) {
  const hue = (40 + 99 * term) % 360;
  if (dark) return leads ? `hsl(${hue} 45% 30%)` : `hsl(${hue} 22% 15%)`;
  return leads ? `hsl(${hue} 75% 80%)` : `hsl(${hue} 45% 95%)`;
}

const resultColour = result => ({ ok: ink.ok, unknown: ink.open })[result] ?? ink.faint;

// ---- Positions ------------------------------------------------------------------------------------

const PLAIN = "11px system-ui, sans-serif", BOLD = `bold ${PLAIN}`;
/// The width of the names at the left.
let GUTTER = 46;
const AXIS = 22, FAULT = 15, CLIENT = 25, GAP = 5;
const heightOfMember = () => story.members > 3 ? 72 : 88;
/// Where labels can be, relative to the line of a member.
const placesOfWords = () => story.members > 3 ? [13, 25, -12] : [14, 27, -12, -25];
const picture = $("picture"), pen = picture.getContext("2d");
const overview = $("overview"), thumb = overview.getContext("2d");
let view = { from: 0, to: 1 };
let size = { width: 0, height: 0 };
let faultRows = 0;

/// A real program can have thousands of connections. Beyond this many lanes, they share rows.
const MAX_LANES = 30;
const sharesRow = lane => !lane.member && lanes.length > MAX_LANES;

/// Faults take the first row that is free; lanes follow from top to bottom.
function layout() {
  GUTTER = lanes.reduce((widest, lane) => Math.max(widest, lane.isNamed ? 6 * lane.name.length + 14 : 0), 46);
  const ends = [];
  for (const fault of story.faults) {
    let row = ends.findIndex(end => end <= fault[1]);
    if (row < 0) row = ends.length;
    ends[row] = fault[2];
    fault.row = row;
  }
  faultRows = ends.length;
  let y = AXIS + faultRows * FAULT + GAP;
  const lastInRows = [];
  for (const lane of lanes.filter(lane => lane.shown)) {
    lane.before = null;
    if (sharesRow(lane)) {
      const row = lastInRows.findIndex(other => other.to < lane.from);
      if (row >= 0) {
        Object.assign(lane, { y: lastInRows[row].y, h: CLIENT, before: lastInRows[row] });
        lastInRows[row] = lane;
        continue;
      }
      lastInRows.push(lane);
    }
    lane.y = y;
    lane.h = lane.member ? heightOfMember() : CLIENT;
    y += lane.h + (lane.member ? GAP : 1);
  }
  size.width = $("scroll").clientWidth;
  size.height = Math.max(y + 6, $("scroll").clientHeight);
}

const xOf = at => GUTTER + (at - view.from) / (view.to - view.from) * (size.width - GUTTER);
const timeOf = x => view.from + (x - GUTTER) / (size.width - GUTTER) * (view.to - view.from);
const middle = lane => lane.y + lane.h / 2 + (lane.member ? 6 : 0);

/// A run that has just begun is shown as if it were as long as this.
let shortest = 0;
function show(from, to) {
  const end = Math.max(story.end, shortest);
  const span = Math.min(Math.max(to - from, 50), end * 1.06 + 1000);
  const centre = (from + to) / 2;
  const start = Math.min(Math.max(centre - span / 2, -end * 0.02), end * 1.04 + 1000 - span);
  view = { from: start, to: start + span };
  redraw();
}
const showAll = () => show(-story.end * 0.01, story.end * 1.03 + 500);
function zoom(factor, at) {
  const pivot = at ?? (selected && selected.at > view.from && selected.at < view.to
    ? selected.at : (view.from + view.to) / 2);
  show(pivot - (pivot - view.from) * factor, pivot + (view.to - pivot) * factor);
}

/// Shows a period with a margin on both sides.
function showAround(from, to) {
  const margin = Math.max((to - from) / 8, story.end / 200);
  show(from - margin, to + margin);
}

/// The lane that was last scrolled into view, and the position that this has left.
let revealed = null;

/// Keeps that lane in view in a smaller window, unless the user has scrolled since.
function followResize() {
  if (revealed?.top === $("scroll").scrollTop) revealLane(revealed.lane);
  redraw();
}

/// Scrolls the picture until a lane is in view below the time axis.
function revealLane(lane) {
  if (!lane?.shown) return;
  layout();
  // The picture may not have been drawn at this size yet.
  picture.style.height = `${size.height}px`;
  const box = $("scroll");
  box.scrollTop = Math.min(Math.max(box.scrollTop, lane.y + lane.h - box.clientHeight), lane.y - AXIS);
  revealed = { lane, top: box.scrollTop };
}

function showVerdict() {
  if (!verdictSpan) return showAll();
  $("search").value = "";
  const violation = events.findLast(event => event.isViolation);
  if (violation && !kinds[violation.kind].shown) unhide([violation]);
  filter();
  const around = Math.max((verdictSpan.to - verdictSpan.from) * 0.6, story.end / 60);
  show(verdictSpan.from - around, verdictSpan.to + around);
  select(violation ?? shown.findLast(event => event.at <= verdictSpan.to), false);
  revealLane(laneOf.get(story.verdict.members[0] ?? accused[0]?.lane));
}
