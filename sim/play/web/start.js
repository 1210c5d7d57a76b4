// ---- Language, lesson, buttons --------------------------------------------------------------------

const lastLanguage = remembered("quorate-language");
let language = (lastLanguage.get() ?? navigator.language ?? "").startsWith("zh") ? "zh" : "en";
say = words => language === "zh" ? inChinese(words) : words;

function speak() {
  document.documentElement.lang = language;
  document.title = say("Quorate playground");
  $("language").textContent = language === "zh" ? "English" : "中文";
  document.querySelectorAll("[data-say]").forEach(element => element.textContent = say(element.dataset.say));
  document.querySelectorAll("[data-label]").forEach(element => element.ariaLabel = say(element.dataset.label));
  $("bug").replaceChildren(make("option", { value: "", textContent: "–" }), ...bugGroups());
  taskShown = "";
  showLessonNames();
  if (!plan.base && !isTranscript()) return;
  [announce, showTask, showCluster, chips, filter].forEach(step => step());
  describe(selected);
}

const options = names => names.map(name => make("option", { value: name, textContent: name.replace(/_/g, " ") }));
const group = (label, names) => make("optgroup", { label }, ...options(names));

/// The planted bugs by the file that defines them, Raft's first.
function bugGroups() {
  const topicOf = ([, , file]) => file.replace(/.*\/|\.bugs$/g, "").replace("-", " ");
  const topics = [...new Set(about.bugs.map(topicOf))].sort((a, b) => b.startsWith("raft") - a.startsWith("raft") || a.localeCompare(b));
  return topics.map(topic => group(say(topic), about.bugs.filter(bug => topicOf(bug) === topic).map(([name]) => name).sort()));
}

const setBug = bug => restart({ bug }, clock.now);

async function copyLink() {
  const link = await linkOf(story.saved);
  Object.assign($("link"), { value: link, hidden: false }).select();
  // A page that was opened from a file may not write there.
  await navigator.clipboard?.writeText(link).catch(() => {});
}

$("lesson").onchange = () => resumeLesson($("lesson").value);
$("language").onclick = () => { language = language === "zh" ? "en" : "zh"; lastLanguage.set(language); speak(); };
$("by-seed").onsubmit = submitted => { submitted.preventDefault(); return begin(openSeed($("seed").value)); };
$("stored").onchange = () => $("stored").value && begin(openStored($("stored").value));
$("bug").onchange = () => isTranscript() || setBug($("bug").value || null);
$("active-bug").onclick = () => setBug(null);
$("drop").onclick = dropMessage;
$("hint").onclick = () => $("bug").value ? begin(openSeed(null)) : complain("Choose a planted bug first");
$("file").onchange = async () => {
  const [file] = $("file").files;
  if (file) await begin(openFile(file));
  $("file").value = ""; // The same file can be chosen again.
};
$("apply").onclick = () => begin(openText($("plan").value));
$("save").onclick = () => make("a", { download: "my.plan", href: URL.createObjectURL(new Blob([planFile()])) }).click();
$("share").onclick = copyLink;
$("run").onclick = () => run(!clock.runs);
$("before").onclick = () => goTo(eventBeside(-1));
$("after").onclick = () => goTo(eventBeside(1));
$("time").oninput = () => goTo(Number($("time").value));
$("next-message").onclick = nextMessage;
$("undo").onclick = undo;
$("end").onclick = endFaults;
Object.assign(keys, { " ": () => run(!clock.runs), ".": () => $("after").click(), ",": () => $("before").click(), m: nextMessage });
addEventListener("keydown", press => {
  if (press.key === "Escape") $("more").open = false;
  if (!press.ctrlKey || press.key !== "z" || press.target.matches("input:not([type=range]), textarea")) return;
  press.preventDefault();
  undo();
});
// A button that kept the focus after a mouse click would take the next Space.
addEventListener("click", click => { if (click.detail && document.activeElement.matches("button, summary")) document.activeElement.blur(); });
// So would a list. With the keyboard, each arrow key is a change, so the focus must stay.
let isPointing = false;
addEventListener("keydown", () => isPointing = false);
addEventListener("change", ({ target }) => { if (isPointing && target.matches("select")) target.blur(); });
addEventListener("pointerdown", ({ target }) => {
  isPointing = true;
  if (!$("more").contains(target)) $("more").open = false;
});
// Whoever points at the past wants it to stand still.
for (const part of [picture, overview, list]) part.addEventListener("pointerdown", () => run(false));
// Drawing can change the size again, which an observer must not do itself.
new ResizeObserver(() => requestAnimationFrame(() => { if (looks.length) showCluster(); })).observe(cluster);
// The cards have the colors of their terms.
colourScheme.addEventListener("change", () => { if (looks.length) showCluster(); });
addEventListener("hashchange", openAddress);

(async () => {
  worker.postMessage({ program: await unpack("core") });
  library = JSON.parse(new TextDecoder().decode(await unpack("library")));
  about = await ask({ about: null });
  $("stored").append(make("option", { value: "", textContent: "–" }),
    group("traces/regressions", Object.keys(library.plans)), group("traces", Object.keys(library.transcripts)));
  $("lesson").append(...["", ...about.lessons.map(({ name }) => name)].map(value => make("option", { value })));
  speak();
  await openAddress();
  requestAnimationFrame(frame);
  document.body.dataset.ready = "yes";
})();
