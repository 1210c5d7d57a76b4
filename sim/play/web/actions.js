// ---- What one can do ------------------------------------------------------------------------------

let key = 1;
/// The label of a fault's button while the fault is active.
const RECOVERY = { Crash: "Restart", "Power off": "Power on", Pause: "Resume", Isolate: "Reconnect" };

/// Each action: its name, the fault that it begins or ends or the request that it sends, and whether it is disabled.
function actionsOf({ member, link, client }) {
  if (link) {
    const [one, other] = link.map(place => place + 1);
    return [["Drop both directions", { fault: `cut drops ${one}>${other} ${other}>${one}` }],
      [`${say("Drop")} n${one} → n${other}`, { fault: `cut drops ${one}>${other}` }],
      [`${say("Drop")} n${other} → n${one}`, { fault: `cut drops ${other}>${one}` }]];
  }
  if (client !== undefined) return requestsOf(client);
  const id = member + 1, state = looks[member]?.state;
  const remove = ["Remove from cluster", { fault: `members ${id} remove`, lasts: "1s", removed: member }];
  if (state === undefined) return [];
  if (state === "reserve") return [["Add to cluster", { fault: `members ${id} add`, lasts: "1s", added: member }]];
  if (state === "rejected" && isListed(member)) return [remove];
  if (state === "rejected" || state === "gone") return [];
  const hasNoTimer = !timers[member] || standing(member) === "learner";
  return [["Crash", { fault: `crash ${id}` }], ["Force timeout", { fault: `timeout ${id}`, lasts: "0s", campaigner: member }, hasNoTimer],
    ["Power off", { fault: `power-loss ${id}` }],
    ["Pause", { fault: `pause ${id}` }], ["Isolate", { fault: `isolate ${id} with 0 both drops` }],
    ["Drop 50% of messages", { fault: `loss ${id} 500000` }], ["Slow disk", { fault: `slow-disk ${id} 50` }],
    ["Slow clock", { fault: `drift ${id} -900000` }], ["Fast clock", { fault: `drift ${id} 1000000` }],
    ["Transfer leadership here", { request: `move-leader ${id}`, client: story.clients - 1, waits: true }],
    remove, ["Erase disk", { fault: `wipe ${id}`, lasts: "1s" }]];
}

/// Whether the member with the most committed entries has this one in its configuration.
function isListed(member) {
  const newest = [...looks.keys()].sort((a, b) => looks[b].commit - looks[a].commit)[0];
  return [...states[newest].voters, ...states[newest].learners].includes(member + 1);
}

/// How long a membership change may take before the page reports it.
const CHANGE_WAIT = 4e6;

/// Explains why the last action has had no effect, or why the selected member has no actions.
function notice() {
  const last = plan.clicks.findLast(click => click.at <= clock.now) ?? {};
  const isOverdue = clock.now > last.at + CHANGE_WAIT;
  if (told.faults.some(([id, , , , , { isSkipped }]) => isSkipped && id === last.id)) {
    return "The simulator has skipped your last action, because it had no target, or the cluster could not recover from it.";
  }
  if (isOverdue && (looks[last.added]?.state === "reserve" || (last.removed !== undefined && isListed(last.removed)))) {
    return "The membership has not changed yet. A change needs a leader and a healthy quorum, and must leave at least one voter.";
  }
  if (!clock.over && clock.now >= story.duration) return "All faults have ended, and the run now checks the recovery.";
  return {
    rejected: "It has lost its vote or its log, so it cannot take part under its ID. Remove it, and add a spare machine.",
    gone: "A removed member cannot return under its ID. Add a spare machine instead.",
  }[looks[chosen.member]?.state];
}

function requestsOf(client) {
  const lease = `l${client + 1}`, ask = request => ({ request, client, waits: true });
  return [["Write", ask(`put k${key} size 0`)], ["Read", ask(`range k${key}`)],
    ["Serializable read", ask(`range k${key} serializable`)],
    ["Compare-and-swap", ask(`txn if mod k${key} = seen then put k${key} size 0 else range k${key} end`)],
    ["Delete", ask(`delete k${key}`)],
    ["Watch", { request: `watch s1 k${key}`, client }],
    ["Grant 3 s lease", ask(`grant ${lease} ttl 3`)],
    ["Keep lease alive", { request: `keep ${lease} every 1s times 99`, client }],
    ["Write with lease", ask(`put k${key} size 0 lease ${lease}`)],
    ["Lock with lease", ask(`txn if create k9 = 0 then put k9 size 0 lease ${lease} else range k9 end`)],
    ["Revoke lease", ask(`revoke ${lease}`)]];
}

/// A slider for the speed of a member's clock, in percent.
function clockOf(id) {
  const open = activeFaults().find(({ words }) => words.startsWith(`drift ${id} `) && openFault(words));
  const speed = make("input", { type: "range", min: 0, max: 300, step: 10, disabled: !canAct() });
  speed.value = open ? 100 + Number(open.words.split(" ")[2]) / 10000 : 100;
  speed.dataset.key = "clock";
  speed.onchange = async () => {
    const percent = Number(speed.value);
    if (open) await act({ fault: open.words }); // It ends.
    if (percent !== 100) await act({ fault: `drift ${id} ${(percent - 100) * 10000}` });
  };
  return make("label", {}, `${say("Clock speed")} `, speed, ` ${speed.value} %`);
}

let actionsShown = "";
function showActions() {
  const { member, link, client } = chosen;
  if (!looks.length || clock.isRestarting) return;
  const state = JSON.stringify([chosen, key, activeFaults(), actionsOf(chosen), canAct(), notice(), language]);
  if (state === actionsShown) return;
  actionsShown = state;
  const title = link ? `n${link[0] + 1} – n${link[1] + 1}` : client !== undefined ? `c${client}` : `n${member + 1}`;
  const box = [make("b", { textContent: title })];
  if (client !== undefined) {
    const keys = make("select", { onchange: () => { key = keys.value; showActions(); } },
      ...[1, 2, 3].map(number => make("option", { value: number, textContent: `k${number}`, selected: number == key })));
    keys.ariaLabel = say("Key");
    box.push(keys);
  }
  for (const [name, action, isDisabled] of actionsOf(chosen)) {
    const open = action.fault && !action.lasts && openFault(action.fault);
    const label = !open ? say(name) : RECOVERY[name] ? say(RECOVERY[name]) : `✓ ${say(name)}`;
    const button = make("button", { textContent: label, onclick: () => act(action) });
    if (action.fault && !action.lasts) button.ariaPressed = Boolean(open);
    button.dataset.key = `do-${name}`;
    button.disabled = !canAct() || isDisabled;
    box.push(button);
  }
  if (looks[member] && !isAbsent(looks[member])) box.push(clockOf(member + 1));
  if (notice()) box.push(make("span", { className: "notice", role: "status" }, say(notice())));
  const focused = $("actions").contains(document.activeElement) && document.activeElement.dataset.key;
  $("actions").replaceChildren(...box);
  if (focused) box.find(button => button.dataset.key === focused)?.focus({ preventScroll: true });
}
