// ---- The state of Figure 2: election timers, votes and logs ---------------------------------------

/// Each member's `RaftState` and `ElectionTimer` at the displayed time.
let states = [], timers = [];
const EMPTY_STATE = { votedFor: null, votes: [], voters: [], compacted: 0, entries: [], contents: [], followers: [],
  joint: null, learners: [], revision: null, keys: [] };
/// The log table shows as many of the latest indexes as fit, and every older one that has a marker.
const MIN_COLUMNS = 2, MAX_COLUMNS = 8;

const isUp = look => look.state === "running" || look.state === "paused";

/// A member's place in the configuration of its own log.
function standing(member) {
  const { joint, voters, learners } = states[member];
  if (joint) return "joint";
  return voters.includes(member + 1) ? "voter" : learners.includes(member + 1) ? "learner" : "";
}

/// The state machine's keys. A value is the number of the request that has written it.
const keysOf = member => states[member].keys.map(([key, value, version]) => `${key}=${value} v${version}`);

/// The lines of a member's card below its name.
function cardLines(member) {
  const { term, role } = looks[member], { votedFor, votes, voters, joint, revision } = states[member];
  const line = (className, name, ...value) =>
    make("span", { className: `line ${className}` }, make("span", {}, name), make("b", {}, ...value));
  const lines = [line("term", "currentTerm", term), line("voted-for", "votedFor", votedFor ? `n${votedFor}` : "null")];
  if (joint) lines.push(line("joint", say("voters"), joint.map(ids => ids.join("")).join(" + ")));
  if (revision) lines.push(line("machine", `${say("rev")} ${revision}`, keysOf(member).join(", ") || say("no keys")));
  if (role.endsWith("candidate")) {
    const ballots = voters.map(id => make("span", { className: votes.includes(id) ? "granted" : "" }, id));
    lines.push(line("votes", say(role === "candidate" ? "votes" : "pre-votes"), ...ballots));
  }
  if (timers[member] && standing(member) !== "learner") lines.push(line("timer", say("election timer")));
  return lines;
}

/// Timers change on every frame, so they are updated in place.
function showTimers() {
  timers.forEach((timer, member) => {
    const line = cluster.querySelector(`[data-key="n${member + 1}"] .timer`);
    if (!line || !timer) return;
    const left = timer.timeout - timer.elapsed;
    line.lastChild.textContent = `${(left / 1e6).toFixed(2)} s`;
    line.style.setProperty("--left", `${100 * left / timer.timeout}%`);
  });
}

/// The leader whose progress is marked: the selected member if it leads, otherwise the one with the highest term.
function markedLeader() {
  const leaders = [...looks.keys()].filter(member => looks[member].role === "leader");
  return leaders.includes(chosen.member) ? chosen.member : leaders.sort((a, b) => looks[b].term - looks[a].term)[0];
}

function showLogs() {
  const leader = markedLeader();
  const logs = looks.map((look, member) => {
    const { entries, contents, compacted } = states[member];
    const byIndex = new Map(entries.map(([index, term], at) => [index, [term, contents[at]]]));
    const [, next, match] = states[leader]?.followers.find(([id]) => id === member + 1) ?? [];
    const commit = isUp(look) ? look.commit : undefined; // It is volatile.
    // The entries still show what a member had committed before it went down.
    const wasUp = ([at, other, look]) => other === member && at <= clock.now && isUp(look);
    const committed = commit ?? told.looks.findLast(wasUp)?.[2].commit;
    return { member, look, committed, compacted, byIndex, last: entries.at(-1)?.[0] ?? 0, commit, match, next };
  }).filter(({ look }) => !isAbsent(look));
  const marked = logs.flatMap(log => [log.last, log.commit, log.match, log.next]).filter(Boolean);
  const table = $("log-table");
  for (let count = MAX_COLUMNS; count >= MIN_COLUMNS; count--) {
    const columns = logColumns(marked, count);
    const head = make("tr", {}, make("th", {}, say("index")), ...columns.map(index => make("th", {}, index ?? "…")),
      ...["commit", "match", "next"].map(name => make("th", { className: `value ${name}-index` }, name, make("span", {}, "Index"))));
    table.replaceChildren(head, ...logs.map(log => logRow(log, columns)));
    if (table.offsetWidth <= table.parentNode.clientWidth) break;
  }
  $("progress-of").textContent = leader === undefined ? "" : `▲△ ${say("as tracked by leader")} n${leader + 1}`;
}

/// The indexes to display, with null for each gap.
function logColumns(marked, count) {
  const end = Math.max(count, ...marked);
  const latest = Array.from({ length: count }, (_, back) => end - back);
  const indexes = [...new Set([...marked, ...latest])].sort((a, b) => a - b);
  return indexes.flatMap((index, column) => index > (indexes[column - 1] ?? 0) + 1 ? [null, index] : [index]);
}

function logRow(log, columns) {
  const name = make("th", { className: log.look.role }, `n${log.member + 1}`);
  const values = [log.commit, log.match, log.next].map(value => make("td", { className: "value" }, value ?? "–"));
  const row = make("tr", { id: `log-n${log.member + 1}`, className: isUp(log.look) ? "" : "away" });
  row.append(name, ...columns.map(index => logCell(log, index)), ...values);
  return row;
}

function logCell(log, index) {
  const cell = make("td");
  if (index === null) return cell;
  for (const marker of ["commit", "match", "next"]) cell.classList.toggle(marker, log[marker] === index);
  if (index > log.last) return cell;
  const [term, content] = log.byIndex.get(index) ?? [];
  const status = index <= log.compacted ? "compacted" : index <= log.committed ? "committed" : "";
  const entry = make("span", { className: `entry ${status}` }, make("span", {}, term ?? "·"),
    make("small", {}, say(content || "\u00a0")));
  if (term !== undefined) entry.style.backgroundColor = termColour(term, true);
  cell.append(entry);
  return cell;
}
