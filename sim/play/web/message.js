// ---- The selected message, its rule and the source of its handler ---------------------------------

/// Messages that bypass the rules for terms: see `ignores_term` in core/raft, and `Member::on_receive`.
const IGNORES_TERM = ["PreVote", "RecoveryRequest", "RecoveryChunk", "RecoveryAck",
  "ReadIndexResponse", "Forward", "Returned", "LeaseRequests", "LeaseResponses"];
/// How far “Next message” looks ahead, in microseconds. This exceeds the lessons' election timeouts.
const MESSAGE_SEARCH = 5000000;

/// The position of the event that sent the selected message.
const selectedSend = () => (selected?.from ?? selected)?.place;

/// The rules that a receiver in `currentTerm` applies, in order.
function rulesFor(kind, term, currentTerm) {
  if (IGNORES_TERM.includes(kind) || currentTerm === undefined) return [kind];
  if (term > currentTerm) return ["higher-term", kind];
  return term < currentTerm && kind !== "PreVoteResponse" ? ["stale-term"] : [kind];
}

/// Renames a trace line's fields to those of Figure 2.
const paperFields = content => content
  .replace(/\b(prev|last)=(\d+)@(\d+)/, "$1LogIndex=$2 $1LogTerm=$3")
  .replace(/^(yes|no)\b/, answer => `voteGranted=${answer === "yes"}`)
  .replace(" for ", " proposedTerm=").replace("prev=", "prevLogIndex=").replace("commit=", "leaderCommit=")
  .replace("matched=", "matchIndex=").replace("settled=", "replicatedIndex=").replace(" commit-only", " commitOnly");

function showRule(event) {
  const kind = event && kinds[event.kind].name;
  const parsed = RULES[kind] && /^(send|receive) (\d+) -> (\d+) @(\d+) \S+ ?(.*)/.exec(event.text);
  if (!parsed) {
    const help = say("Select a message in the cluster or the timeline to see the rule that handles it.");
    return $("rule").replaceChildren(make("p", { className: "note" }, help));
  }
  const [, verb, from, to, term, content] = parsed;
  const flight = flights.find(flight => flight.place === event.place);
  const arrives = verb === "receive" ? event.at : flight?.arrives;
  const receiver = told.looks.findLast(([at, member]) => member === to - 1 && at < arrives)?.[2];
  const rules = rulesFor(kind, Number(term), receiver?.term);
  const fields = `n${from} → n${to} · ${say("term")} ${term}`;
  const delivery = receiver ? ` · ${say("receiver's term on arrival")}: ${receiver.term}`
    : flight ? ` · ${say("not delivered")}` : "";
  $("rule").replaceChildren(
    make("h3", {}, make("b", {}, kind), ` ${fields}${delivery} `, make("code", {}, paperFields(content))),
    ...rules.map(ruleText),
    ...rules.toReversed().flatMap(rule => library.handlers[rule]).map(excerpt));
  if (plan.bug) $("rule").firstChild.after(make("p", { className: "note" }, say("The source is shown without the planted bug.")));
  $("rule").scrollTop = 0;
  // The timeline may have scrolled the panel out of view.
  const onclick = () => $("rule").scrollIntoView({ block: "center" });
  $("detail").append(...rules.map(ruleText), make("button", { onclick }, say("Show source")));
}

function ruleText(rule) {
  const [section, english, chinese] = RULES[rule];
  return make("p", { className: "rule" }, language === "zh" ? chinese : english, " ", make("cite", {}, `(${say(section)})`));
}

function excerpt({ name, path, line, code }) {
  // Splitting on one capture group puts the matches at the odd positions.
  const tokens = code.split(/(\/\/.*|"(?:[^"\\]|\\[^])*"|\b(?:else|fn|for|if|in|let|match|mut|pub|return|while)\b)/);
  const highlighted = tokens.map((token, position) => position % 2 === 0 ? token
    : make("span", { className: { "/": "comment", '"': "string" }[token[0]] ?? "keyword" }, token));
  return make("figure", { ariaLabel: name }, make("figcaption", {}, `${path}:${line}`), make("pre", {}, ...highlighted));
}

function selectFlight(flight) {
  run(false);
  select(events[flight.place]);
}

/// Selects the message that was sent next, and pauses while it is in flight.
async function nextMessage() {
  await goTo(clock.now, MESSAGE_SEARCH);
  const current = flights.find(flight => flight.place === selectedSend() && isInFlight(flight));
  const pending = flights.filter(flight => flightEnd(flight) > clock.now && flight.place > (current?.place ?? -1));
  // Stop before any pending message has arrived, so that none is skipped.
  const halfway = pending.reduce((time, flight) => Math.min(time, (flight.sent + flightEnd(flight)) / 2), clock.computed);
  await goTo(Math.max(clock.now, halfway));
  if (pending.length) selectFlight(pending[0]);
}

onDescribe = event => {
  showRule(event);
  showFlights();
};
