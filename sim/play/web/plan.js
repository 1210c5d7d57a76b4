// ---- The plan -------------------------------------------------------------------------------------

/// A run is its plan: a beginning, and what somebody has clicked since. Each click is a fault, the end of one, a
/// request of a client, or a setting. In free play, the first also has the beginning without its later actions.
const plan = { base: "", warnings: [], clicks: [], bug: null, lesson: null };
/// The progress of a lesson is part of `plan` too. `flawed` is whether its flaw is still to be fixed.
const NO_PROGRESS = { flawed: false, prediction: null, hasSeenDamage: false, isDone: false };
/// Until somebody ends it.
const OPEN_END = "3600s";
/// What clicks add is numbered from here.
const FIRST = 1001;

/// Matches the line of a numbered fault, up to its duration.
const faultLine = id => new RegExp(`^(fault ${id} .*? for )\\S+`, "m");

function planText() {
  const lines = plan.clicks.map(click => {
    if (click.fault) return `fault ${click.id} at ${click.at}us for ${click.lasts ?? OPEN_END} ${click.fault}`;
    if (click.request) return `op ${click.id} client ${click.client} think ${click.think}us ${click.request}`;
    return click.setting ?? "";
  });
  const text = `${(plan.clicks[0]?.base ?? plan.base).trimEnd()}\n${lines.filter(Boolean).join("\n")}\n`;
  const end = (text, { ends, at }) => text.replace(faultLine(ends.id), (_, start) => `${start}${at - ends.begin}us`);
  return plan.clicks.filter(click => click.ends).reduce(end, text);
}

/// A number that nothing in the plan has, also in one that somebody has saved and opened again.
function nextId() {
  const taken = [...planText().matchAll(/^(?:fault|op) (\d+)/gm)].map(([, number]) => Number(number));
  return Math.max(FIRST - 1, ...taken) + 1;
}

/// The faults that are active at the displayed time, whether a click or the plan has begun them.
function activeFaults() {
  const active = told.faults.filter(([, begin, end]) => begin <= clock.now && (clock.now < end || end === clock.computed));
  return active.map(([id, begin, , words]) => ({ id, begin, words }));
}

/// The active fault with these words, if a click can end it.
const openFault = words => activeFaults().find(fault => fault.words === words && faultLine(fault.id).test(story.plan));

/// Since when a client has nothing to do; none while it waits for an answer. A client thinks before it asks, so
/// a request at a certain time is one after so much thinking.
function freeSince(client) {
  const last = lastOp.get(story.members + client);
  if (last && last.end === null) return null;
  const asked = plan.clicks.filter(click => click.client === client && !click.waits).map(click => click.at);
  return Math.max(last?.end ?? 0, ...asked, 0);
}

// ---- Files and links that hold a plan -------------------------------------------------------------

/// The simulator's limit for a file.
const MAX_PLAN_BYTES = 8 << 20;

/// The plan as a file. Its last line is the command that replays it.
const planFile = () => `${story.saved}# make sim PLAN=my.plan ENGINE=raw${plan.bug ? ` BUG=${plan.bug}` : ""}\n`;

/// A plan runs with the bug in its replay command.
function bugOfPlan(text) {
  const command = text.match(/^#.*\bmake sim\b.*/gm)?.at(-1) ?? "";
  return /\bBUG=(\S+)/.exec(command)?.[1] ?? null;
}

/// Reads UTF-8, or UTF-16 with a byte-order mark, as the simulator does.
async function textOfFile(file) {
  if (file.size > MAX_PLAN_BYTES) throw new Error("the plan exceeds the limit of 8 MiB");
  const reader = new FileReader();
  await new Promise(done => { reader.onloadend = done; reader.readAsText(file); });
  if (reader.error) throw reader.error;
  if (reader.result.includes("\ufffd")) throw new Error("the file is not valid UTF-8");
  return reader.result;
}

const fromBase64 = text => Uint8Array.from(atob(text), letter => letter.charCodeAt(0));

async function linkOf(text) {
  const bytes = await through(new CompressionStream("deflate-raw"), new TextEncoder().encode(text));
  const packed = btoa(String.fromCharCode(...bytes)).replace(/\+/g, "-").replace(/\//g, "_").replace(/=+$/, "");
  const bug = plan.bug ? `&bug=${plan.bug}` : "";
  return `${location.href.split("#")[0]}#plan=${packed}${bug}`;
}

async function planOf(packed) {
  const bytes = fromBase64(packed.replace(/-/g, "+").replace(/_/g, "/"));
  let left = MAX_PLAN_BYTES;
  const limit = new TransformStream({
    transform(chunk, next) {
      left -= chunk.length;
      if (left < 0) next.error(new Error("too large")); else next.enqueue(chunk);
    },
  });
  return new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate-raw")).pipeThrough(limit)).text();
}
