// ---- The description of the selected event --------------------------------------------------------

/// A longer chain of causes is cut off.
const MAX_CAUSES = 40;

/// Lets the playground and the table of logs add to the description.
let onDescribe = () => {};

/// The event that caused an event, the cause of that, and so on.
function causesOf(event) {
  const causes = [];
  for (let cause = event?.cause; cause && causes.length < MAX_CAUSES; cause = cause.cause) causes.push(cause);
  return causes;
}

const isInFlightAtEnd = send => (story.inFlight ?? [])
  .some(([from, to, first, last]) => from === send.lane && to === send.to && send.at >= first && send.at <= last);

function addDetail(tag, text, className = "") {
  return $("detail").appendChild(Object.assign(document.createElement(tag), { textContent: text, className }));
}

/// Adds a line that selects its event.
function addLink(event, note = "") {
  addDetail("button", lineOf(event) + note, "link").onclick = () => {
    if (!isShown(event)) {
      $("search").value = "";
      unhide([event]);
    }
    select(event);
  };
}

function describe(event) {
  const detail = $("detail");
  detail.textContent = "";
  detail.scrollTop = 0;
  detail.classList.toggle("tall", !event && Boolean(story.explanation));
  if (event) describeEvent(event);
  if (!event || event.isViolation) describeRun(!event);
  onDescribe(event);
}

function describeEvent(event) {
  addDetail("pre", lineOf(event));
  for (const arrival of event.arrivals) addLink(arrival, `   (${say(`${arrival.at - event.at} us later`)})`);
  if (isSend(event) && !event.arrivals.length) {
    addDetail("pre", say(!story.inFlight ? "It has not arrived" : isInFlightAtEnd(event) ? "In flight when the run ended" : "It never arrived"));
  }
  if (event.op) addDetail("pre", describeOp(event.op));
  const causes = causesOf(event);
  if (causes.length) addDetail("b", say("Caused by"));
  causes.forEach(cause => addLink(cause));
}

function describeRun(hasHelp) {
  if (story.explanation) addDetail("pre", story.explanation, "columns");
  if (hasHelp) {
    addDetail("div", say("Drag to pan, scroll to zoom, click an event for details. "
      + "Heartbeats and disk operations are hidden by default. "
      + "Keys: ← → step, shift: in the same lane, + − 0 zoom, v verdict, / search, Esc."));
  }
  addDetail("details", "").append(
    Object.assign(document.createElement("summary"), { textContent: say("the plan of this run") }),
    Object.assign(document.createElement("pre"), { textContent: story.plan }));
}

const describeOp = op => `#${op.number} ${say(op.asked)} → ${resultOf(op)}\n`
  + `${seconds(op.begin)} .. ${op.end === null ? "" : seconds(op.end)} `
  + (op.record ? JSON.stringify({ request: op.record.request, outcome: op.record.outcome }) : "");

