// ---- The lesson: a prediction, the task, and the explanation --------------------------------------

let isHintOpen = false;
/// How long a lesson's result may take after the point of no return, and after the last action of a replay.
const RESULT_WAIT = 2e6, REPLAY_WAIT = 20e6;
/// The number of the fault that interrupts the write in the lesson on retries.
const SCRIPTED_CRASH = 2;

const currentLesson = () => about && !isTranscript() ? lessonNamed(plan.lesson) : undefined;
const awaitsPrediction = () => currentLesson() !== undefined && plan.prediction === null;
/// In Figure 8, a client already waits, and its request would time out while the user reads.
const awaitsAction = () => plan.lesson === "figure-8" && !plan.clicks.length;
const runUnlessWaiting = () => run(!awaitsAction());
const paragraph = (label, ...text) => make("p", {}, ...label ? [make("b", {}, `${say(label)}: `)] : [], ...text);

function taskButton(key, label, onclick) {
  const button = make("button", { onclick }, label);
  button.dataset.key = key;
  return button;
}

const startOver = () => begin(openLesson(plan.lesson ?? "", { prediction: plan.isDone ? null : plan.prediction }));
const startOverButton = () => taskButton("start-over", say("Start over"), startOver);

/// Says why the lesson cannot be finished, where that is known.
function obstacle(lesson) {
  if (plan.isDone || (plan.flawed && plan.hasSeenDamage)) return null;
  if (plan.flawed && lesson.flaw.fix.bug && plan.bug !== lesson.flaw.fix.bug) return "This lesson needs its planted bug.";
  if (clock.over) return "The run has ended without the lesson's result.";
  if (told.spoiled !== null && clock.now >= told.spoiled + RESULT_WAIT) {
    return lesson.name === "retries" ? "The crash that this lesson needs has already happened." : "After these steps, the task can no longer be done.";
  }
  const awaitsCrash = lesson.name === "retries" && !told.faults.some(([id]) => id === SCRIPTED_CRASH);
  if (awaitsCrash && markedLeader() > 0) return "n1 will crash only as the leader. Transfer leadership back to it, or start over.";
  if (looks.some(({ state }) => state === "gone" || state === "rejected")) return "The cluster has lost a member that this lesson relies on.";
  const isReplayOver = plan.hasSeenDamage && clock.now > plan.clicks.at(-1)?.at + REPLAY_WAIT;
  return isReplayOver ? "With the fix, your actions do not lead to the lesson's result." : null;
}

function wayBack(lesson) {
  const reason = obstacle(lesson);
  const note = reason ? make("b", { className: "obstacle" }, say(reason)) : make("small", {}, say("After other steps, the hint may no longer work."));
  return make("p", {}, startOverButton(), " ", note);
}

/// Repeats the user's actions without the lesson's flaw.
async function replayWithFix() {
  await idle();
  const { flaw: { fix }, start } = currentLesson();
  const repair = text => fix.replace ? text?.replace(new RegExp(fix.replace[0], "gm"), fix.replace[1]) : text;
  const clicks = plan.clicks.filter(click => !click.setting).map(click => ({ ...click, request: repair(click.request) }));
  await restart({ base: repair(plan.base), clicks, bug: null, flawed: false }, Math.max(start, (clicks[0]?.at ?? 0) - 1e6));
  run(true);
}

let taskShown = "";
function showTask() {
  if (!about || isTranscript() || clock.isRestarting) return;
  const lesson = currentLesson(), hasReachedGoal = told.done !== null && told.done <= clock.now;
  const breaks = lesson?.flaw?.breaks;
  plan.hasSeenDamage ||= plan.flawed && (breaks ? story.verdict?.invariant === breaks : hasReachedGoal);
  plan.isDone ||= hasReachedGoal && !plan.flawed && !story.verdict;
  const state = JSON.stringify([{ ...plan, base: null, clicks: null }, lesson && obstacle(lesson), language]);
  if (taskShown === state) return;
  taskShown = state;
  storeRun();
  showLessonNames();
  $("bug").value = plan.bug ?? "";
  const title = say("Turn off this bug");
  Object.assign($("active-bug"), { hidden: !plan.bug, textContent: `${say("Planted bug")}: ${plan.bug} ✕`, title });
  $("task").replaceChildren(...lesson ? lessonParts(lesson) : freePlayParts());
  $("task").scrollTop = 0;
}

function showLessonNames() {
  const [freePlay, ...options] = $("lesson").options;
  freePlay.textContent = say("Free play");
  options.forEach((option, place) => {
    const mark = finishedMark(option.value).get() ? " ✓" : "";
    option.textContent = `${place + 1}. ${LESSON_WORDS[language][option.value].title}${mark}`;
  });
}

function lessonParts(lesson) {
  const words = LESSON_WORDS[language][lesson.name];
  const reading = make("small", {}, `${say("Further reading")}: ${say(lesson.source)}, ${lesson.file}`);
  if (plan.isDone) {
    const next = about.lessons[about.lessons.indexOf(lesson) + 1];
    const more = next ? taskButton("next-lesson", say("Next lesson"), () => resumeLesson(next.name)) : "";
    const verdict = plan.prediction === null ? "" : say(plan.prediction === ANSWERS[lesson.name] ? "You were right." : "You predicted otherwise.");
    return [make("p", { className: "done" }, `✓ ${say("Done")} `, more, " ", startOverButton()),
      paragraph(lesson.flaw ? "Before the fix" : null, `${words.question} `, make("b", {}, words.choices[ANSWERS[lesson.name]]), ` ${verdict}`),
      paragraph("Why", words.why), reading];
  }
  if (plan.hasSeenDamage) {
    const step = plan.flawed ? paragraph(null, taskButton("fix", words.fix, replayWithFix))
      : paragraph("Task", say("Watch your actions again, now with the fix."));
    return [paragraph(plan.flawed ? "What happened" : "Before the fix", words.damage), step, plan.flawed ? paragraph(null, startOverButton()) : wayBack(lesson), reading];
  }
  const idea = paragraph(null, words.idea), task = paragraph("Task", words.task);
  if (plan.prediction === null) {
    const predict = choice => () => { plan.prediction = choice; runUnlessWaiting(); };
    const choices = words.choices.map((choice, at) => taskButton(`predict-${at}`, choice, predict(at)));
    return [idea, task, paragraph("Predict", words.question), make("p", { className: "choices" }, ...choices)];
  }
  const hint = make("details", { open: isHintOpen, ontoggle: () => isHintOpen = hint.open },
    make("summary", {}, say("Hint")), paragraph(null, words.hint));
  return obstacle(lesson) ? [wayBack(lesson), task, hint, idea, reading] : [task, hint, wayBack(lesson), idea, reading];
}

/// With a planted bug, the task is to find a run that shows it.
function freePlayParts() {
  const bug = about.bugs.find(([name]) => name === plan.bug);
  const help = say("Select a member, a link or a client, and choose an action. Select a message to see its rule, or to drop it.");
  if (!bug) return [paragraph("Free play", help), paragraph(null, startOverButton())];
  return [paragraph("Planted bug", bug[0]), make("p", { lang: "en" }, bug[1]),
    paragraph("Task", say("Find a schedule that violates an invariant.")),
    paragraph(null, taskButton("failing-run", say("Load a failing run"), () => begin(openSeed(null))), " ", startOverButton())];
}
