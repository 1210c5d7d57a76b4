// ---- The work that outlives the page --------------------------------------------------------------

/// A value in the browser's storage. If the browser blocks that, the value lasts until the page is closed.
const unstored = new Map();
const remembered = key => ({
  get() { try { return unstored.get(key) ?? localStorage.getItem(key); } catch { return null; } },
  set(value) { try { localStorage.setItem(key, value); unstored.delete(key); } catch { unstored.set(key, value); } },
});

/// Each lesson has its own keys, so that two tabs can work on different ones. The name of free play is "".
const lastLesson = remembered("quorate-lesson");
const storedRun = name => remembered(`quorate-run-${name}`);
const storedTime = name => remembered(`quorate-time-${name}`);
const finishedMark = name => remembered(`quorate-finished-${name}`);

/// What this tab has last stored. An idle tab must not overwrite the work of another.
let lastStored = {};

function storeRun() {
  if (isTranscript() || clock.isRestarting || !plan.base) return;
  const name = plan.lesson ?? "", current = { run: JSON.stringify(plan), time: String(clock.now) };
  if (current.run !== lastStored.run) storedRun(name).set(current.run);
  if (current.run !== lastStored.run || current.time !== lastStored.time) storedTime(name).set(current.time);
  if (plan.isDone) finishedMark(name).set("yes");
  lastStored = current;
}

/// Returns the stored plan of a lesson and its time, unless there is none that can be read.
function loadRun(name) {
  try {
    const stored = JSON.parse(storedRun(name).get());
    const isValid = typeof stored.base === "string" && [stored.clicks, stored.warnings].every(Array.isArray);
    return isValid ? { ...stored, lesson: name || null, start: Math.max(Number(storedTime(name).get()) || 0, 0) } : null;
  } catch {
    return null;
  }
}

addEventListener("pagehide", storeRun);
document.addEventListener("visibilitychange", storeRun);
