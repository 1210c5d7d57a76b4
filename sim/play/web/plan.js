// ---- The plan -------------------------------------------------------------------------------------

/// A run is its plan: a beginning, and what somebody has clicked since. Each click is a fault, the end of one, a
/// request of a client, or a setting.
const plan = { base: "", clicks: [], bug: null, lesson: null };
/// Until somebody ends it.
const OPEN_END = "3600s";
/// What clicks add is numbered from here.
const FIRST = 1001;

function planText() {
  const ends = new Map(plan.clicks.filter(click => click.ends).map(click => [click.ends, click.at]));
  const lines = plan.clicks.map(click => {
    if (click.fault) {
      const lasts = ends.has(click.id) ? `${ends.get(click.id) - click.at}us` : click.lasts ?? OPEN_END;
      return `fault ${click.id} at ${click.at}us for ${lasts} ${click.fault}`;
    }
    if (click.request) return `op ${click.id} client ${click.client} think ${click.think}us ${click.request}`;
    return click.setting ?? "";
  });
  return `${plan.base.trimEnd()}\n${lines.filter(Boolean).join("\n")}\n`;
}

/// A number that nothing in the plan has, also in one that somebody has saved and opened again.
function nextId() {
  const taken = [...planText().matchAll(/^(?:fault|op) (\d+)/gm)].map(([, number]) => Number(number));
  return Math.max(FIRST - 1, ...taken) + 1;
}

/// The fault of these words that has not ended.
function openFault(words) {
  const ended = new Set(plan.clicks.map(click => click.ends));
  return plan.clicks.find(click => click.fault === words && !click.lasts && !ended.has(click.id));
}

/// Since when a client has nothing to do; none while it waits for an answer. A client thinks before it asks, so
/// a request at a certain time is one after so much thinking.
function freeSince(client) {
  const last = lastOp.get(story.members + client);
  if (last && last.end === null) return null;
  const asked = plan.clicks.filter(click => click.client === client && !click.waits).map(click => click.at);
  return Math.max(last?.end ?? 0, ...asked, 0);
}

// ---- Links that hold a plan -----------------------------------------------------------------------

async function through(stream, bytes) {
  const changed = new Blob([bytes]).stream().pipeThrough(stream);
  return new Uint8Array(await new Response(changed).arrayBuffer());
}

const fromBase64 = text => Uint8Array.from(atob(text), letter => letter.charCodeAt(0));
// The inverse of `gzip_base85` in main.rs.
function fromBase85(text) {
  const digits = text.replaceAll("~", "<"), bytes = new Uint8Array(digits.length / 5 * 4), words = new DataView(bytes.buffer);
  for (let at = 0, word = 0; at < digits.length; at++) {
    word = (at % 5 ? word * 85 : 0) + digits.charCodeAt(at) - 40;
    if (at % 5 === 4) words.setUint32((at - 4) / 5 * 4, word);
  }
  return bytes.subarray(bytes.findIndex(byte => byte));
}
const unpack = id => through(new DecompressionStream("gzip"), fromBase85($(id).textContent.trim()));

async function linkOf(text) {
  const bytes = await through(new CompressionStream("deflate-raw"), new TextEncoder().encode(text));
  const packed = btoa(String.fromCharCode(...bytes)).replace(/\+/g, "-").replace(/\//g, "_").replace(/=+$/, "");
  const bug = plan.bug ? `&bug=${plan.bug}` : "";
  return `${location.href.split("#")[0]}#plan=${packed}${bug}`;
}

async function planOf(packed) {
  const bytes = fromBase64(packed.replace(/-/g, "+").replace(/_/g, "/"));
  return new TextDecoder().decode(await through(new DecompressionStream("deflate-raw"), bytes));
}
