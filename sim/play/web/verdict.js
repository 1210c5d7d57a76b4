// ---- The verdict, or an error ---------------------------------------------------------------------

/// What the line above the cluster shows: the end of the run, the parts of an error, or nothing.
let announced = null;

/// Rewrites a checker's verdict with the page's keys and times, and without the numbers of operations and rules.
const inPageWords = what => what.replace(/^(illegal|K\d): /, "").replace(/operation \d+ \(/g, "a request (")
  .replace(/"k0(\d)"/g, "k$1").replace(/(\d+) to (\d+) us\b/g, "$1 us to $2 us")
  .replace(/\b(\d+) ?us\b/g, (_, micros) => `${(micros / 1e6).toFixed(3)} s`);

function conclude(end) {
  clock.over = true;
  takeRecords(end.ops);
  takeVerdict(end.verdict && { ...end.verdict, what: inPageWords(end.verdict.what) });
  run(false);
  announced = { end };
  announce();
  if (end.verdict && verdictSpan) showVerdict();
  select(null); // So that the explanation is seen.
}

/// Shows an error, and returns it.
function complain(...parts) {
  announced = { parts };
  $("more").open = false; // It would cover the text.
  announce();
  return parts.at(-1);
}

function reopenVerdict() {
  [clock.over, story.explanation, announced] = [false, null, null];
  takeVerdict(null);
  announce();
}

function announce() {
  const line = $("verdict"), { end, parts = [] } = announced ?? {};
  if (!end) return Object.assign(line, { className: "bad", textContent: parts.map(part => say(part)).join(": ") });
  story.explanation = language === "en" ? end.explanation : null;
  tellVerdict(end.hash ? `${say("run hash")} ${end.hash}` : "");
  if (!end.verdict) return;
  line.classList.add("bad");
  const { invariant, what } = story.verdict, summary = summaryOf(invariant);
  if (!summary) return;
  const report = language === "en" ? what : [what, end.explanation].filter(Boolean).join("\n\n");
  line.lastChild.replaceWith(`: ${summary} `,
    make("details", {}, make("summary", {}, say("The checker's own report")), make("pre", { lang: "en" }, report)));
}

/// The sentence that replaces a report which is internal, or in another language.
function summaryOf(invariant) {
  if (invariant === "assertion") {
    return say(plan.bug ? "A member has stopped itself, because the planted bug has led to a state that Raft rules out. "
      + "For example, a new leader may contradict an entry that this member has committed."
      : "A member has stopped itself, because its state is inconsistent. Please save this plan, and report it.");
  }
  return language === "zh" ? INVARIANTS_IN_CHINESE[invariant][1] : null;
}
