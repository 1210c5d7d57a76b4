// ---- The work that outlives the page --------------------------------------------------------------

/// A value in the browser's storage. If the browser blocks that, the value lasts until the page is closed.
const unstored = new Map();
const remembered = (key, storage = "localStorage") => ({
  get() { try { return unstored.get(key) ?? window[storage].getItem(key); } catch { return null; } },
  set(value) { try { window[storage].setItem(key, value); unstored.delete(key); } catch { unstored.set(key, value); } },
});

/// Each lesson has its own keys, so that two tabs can work on different ones. The name of free play is "".
const lastLesson = remembered("quorate-lesson");
const storedRun = name => ({ run: remembered(`quorate-run-${name}`), time: remembered(`quorate-time-${name}`) });
const finishedMark = name => remembered(`quorate-finished-${name}`);
/// A reload returns to the run of this tab, whatever another one has stored since.
const runOfTab = { run: remembered("quorate-run", "sessionStorage"), time: remembered("quorate-time", "sessionStorage") };

/// The run that this tab has last stored. An idle tab must not overwrite the work of another.
let lastStored = null;

function storeRun() {
  if (isTranscript() || clock.isRestarting || !plan.base) return;
  const name = plan.lesson ?? "", run = JSON.stringify(plan), shared = storedRun(name);
  // Merely looking at a link or a file must not replace the user's free play.
  const isOwn = plan.clicks.length > 0 || plan.base === usual(name) || plan.lesson;
  if (run !== lastStored) (isOwn ? [runOfTab, shared] : [runOfTab]).forEach(place => place.run.set(run));
  for (const place of [runOfTab, shared]) if (place.run.get() === run) place.time.set(String(clock.now));
  if (plan.isDone) finishedMark(name).set("yes");
  lastStored = run;
}

/// Returns the plan of a lesson and its time, if this place has one that can be read.
function loadRun(name, place) {
  try {
    const stored = JSON.parse(place.run.get());
    const isValid = typeof stored.base === "string" && [stored.clicks, stored.warnings].every(Array.isArray);
    return isValid && stored.lesson === (name || null) ? { ...stored, start: Math.max(Number(place.time.get()) || 0, 0) } : null;
  } catch {
    return null;
  }
}

addEventListener("pagehide", storeRun);
document.addEventListener("visibilitychange", storeRun);
