// ---- The cluster: members, links, messages, clients -----------------------------------------------

const cluster = $("cluster"), links = $("links");
/// What the members look like at the time that is shown.
let looks = [];
/// What actions are about: { member }, { link: [one, other] } or { client }.
let chosen = { member: 0 };
/// Messages: sent, arrives (none if it never does), from, to, kind.
let flights = [];
let places = [];
/// The approximate width and height of a member's card and of a message, in rem.
const CARD = [11.5, 8], FLIGHT = [7.7, 1.7];
const rem = () => parseFloat(getComputedStyle(document.documentElement).fontSize);

const make = (tag, props = {}, ...inside) => {
  const element = Object.assign(document.createElement(tag), props);
  element.append(...inside);
  return element;
};
const isChosen = thing => JSON.stringify(thing) === JSON.stringify(chosen);

function choose(thing) {
  chosen = thing;
  showCluster();
}

/// Puts buttons into a box. One that is there already stays the same element: somebody may be pressing it.
function settle(box, wanted) {
  const present = new Map([...box.children].filter(each => each.dataset.key).map(each => [each.dataset.key, each]));
  for (const fresh of wanted) {
    const same = present.get(fresh.dataset.key);
    present.delete(fresh.dataset.key);
    if (!same) { box.append(fresh); continue; }
    same.onclick = fresh.onclick;
    if (same.outerHTML === fresh.outerHTML) continue;
    [same.className, same.title, same.style.cssText] = [fresh.className, fresh.title, fresh.style.cssText];
    same.replaceChildren(...fresh.childNodes);
  }
  present.forEach(button => button.remove());
}

/// Shows members, links and clients as they are.
function showCluster() {
  links.replaceChildren();
  showClients();
  showActions();
  cluster.style.minHeight = `${looks.length < 5 ? 17 : 5.5 * looks.length - 4}rem`;
  // The members form a ring, stretched to fill the panel. Four of them form a square.
  const ring = looks.map((_, member) => 2 * Math.PI * (looks.length === 4 ? member - .5 : member) / looks.length);
  const stretch = (values, length, margin) => {
    const low = Math.min(...values), range = Math.max(...values) - low;
    return values.map(value => margin + (length - 2 * margin) * (range < .01 ? .5 : (value - low) / range));
  };
  const xs = stretch(ring.map(Math.sin), cluster.clientWidth, CARD[0] / 2 * rem() + 2);
  const ys = stretch(ring.map(angle => -Math.cos(angle)), cluster.clientHeight, CARD[1] / 2 * rem() + 2);
  places = xs.map((x, member) => [x, ys[member]]);
  const between = looks.flatMap((_, one) => looks.slice(one + 1).map((_, more) => linkButton(one, one + 1 + more)));
  settle(cluster, [...between.filter(Boolean), ...looks.map(memberButton)]);
  showTimers();
  showFlights();
  showLogs();
}

function linkButton(one, other) {
  if ([one, other].some(member => ["reserve", "gone"].includes(looks[member].state))) return null;
  const [[x, y], [toX, toY]] = [places[one], places[other]];
  const line = document.createElementNS(links.namespaceURI, "line");
  const cut = [[one, other], [other, one]].filter(([from, to]) => isCut(from, to)).length;
  for (const [name, value] of Object.entries({ x1: x, y1: y, x2: toX, y2: toY })) line.setAttribute(name, value);
  line.classList.toggle("cut", cut > 0);
  links.append(line);
  const link = [one, other], key = `link-${one + 1}-${other + 1}`;
  const button = make("button", { className: "link", textContent: cut ? "✂" : "·", onclick: () => choose({ link }) });
  button.dataset.key = key;
  button.ariaLabel = `n${one + 1} – n${other + 1}`;
  // Diagonals cross in the middle, so their buttons are off center.
  const part = [1, looks.length - 1].includes(other - one) ? .5 : .42;
  button.style.left = `${x + (toX - x) * part}px`;
  button.style.top = `${y + (toY - y) * part}px`;
  button.classList.toggle("chosen", isChosen({ link }));
  return button;
}

function isCut(from, to) {
  const words = [`isolate ${from + 1} `, `isolate ${to + 1} `];
  return activeFaults().some(({ words: what }) =>
    words.some(start => what.startsWith(start)) || what.startsWith("cut ") && what.includes(` ${from + 1}>${to + 1}`));
}

function memberButton(look, member) {
  const runs = isUp(look), absent = { reserve: "spare", gone: "removed" }[look.state];
  const role = say(absent ?? (look.state === "running" ? look.role : look.state));
  const button = make("button", { className: `member ${look.role}`, onclick: () => choose({ member }) },
    make("span", { className: "line name" }, make("b", {}, `n${member + 1}`), make("small", {}, say(standing(member))), role),
    ...absent ? [] : cardLines(member));
  button.title = keysOf(member).join("\n");
  button.style.width = `${CARD[0]}rem`;
  button.dataset.key = `n${member + 1}`;
  [button.style.left, button.style.top] = places[member].map(place => `${place}px`);
  if (runs) button.style.background = termColour(look.term, look.role === "leader");
  button.classList.toggle("away", !runs);
  button.classList.toggle("chosen", isChosen({ member }));
  return button;
}

const flightEnd = flight => flight.arrives ?? flight.sent + LOST_AFTER;
const isInFlight = flight => flight.sent <= clock.now && clock.now < flightEnd(flight);

function showFlights() {
  const visible = flights.filter(flight => isInFlight(flight) && places[flight.from] && places[flight.to]);
  settle($("flights"), visible.map(flightButton));
  $("drop").hidden = !droppable();
}

/// The selected message, while it is on its way. A stream cannot lose a single message.
function droppable() {
  const isOnItsWay = flight => flight.arrives > clock.now + 1 && flight.sent <= clock.now;
  if (clock.over || story.streams) return undefined;
  return flights.find(flight => flight.place === selectedSend() && isOnItsWay(flight));
}

function dropMessage() {
  const { from, to, sent, place } = droppable();
  const nth = flights.filter(it => it.from === from && it.to === to && it.sent === sent && it.place <= place).length;
  return act({ fault: `drop ${from + 1}>${to + 1} sent ${sent}us nth ${nth}`, lasts: "0s" });
}

/// A message travels between the edges of two cards, to the right of the link. A lost one fades out halfway.
function flightButton(flight) {
  const { place, sent, arrives, from, to, kind } = flight;
  const progress = (clock.now - sent) / ((arrives ?? sent + 2 * LOST_AFTER) - sent);
  const [dx, dy] = [0, 1].map(axis => places[to][axis] - places[from][axis]);
  const [width, height] = [0, 1].map(axis => (CARD[axis] + FLIGHT[axis]) * rem());
  const edge = Math.min(width / Math.abs(dx), height / Math.abs(dy), .85) / 2;
  const part = edge + (1 - 2 * edge) * progress, aside = FLIGHT[1] * rem() / Math.hypot(dx, dy);
  const arrow = make("i");
  arrow.style.rotate = `${Math.atan2(dy, dx)}rad`;
  const button = make("button", { className: "flight", title: `n${from + 1} → n${to + 1}` },
    arrow, arrives ? "" : "✗ ", kinds[kind].name);
  // A moving button would leave the pointer before the click completes.
  button.onpointerdown = () => run(false);
  button.onclick = () => selectFlight(flight);
  button.dataset.key = `flight-${place}`;
  button.classList.toggle("heartbeat", kinds[kind].name.startsWith("Heartbeat"));
  button.classList.toggle("chosen", place === selectedSend());
  // Keep the longest names inside the panel.
  const margin = (FLIGHT[0] / 2 + 2.5) * rem(), x = places[from][0] + dx * part - dy * aside;
  Object.assign(button.style, {
    left: `${Math.max(margin, Math.min(x, cluster.clientWidth - margin))}px`, top: `${places[from][1] + dy * part + dx * aside}px`,
    color: kindColour(kinds[kind]), opacity: arrives ? 1 : 1 - 1.2 * progress,
  });
  return button;
}
/// How long a lost message is shown.
const LOST_AFTER = 250000;

/// The member of a client's latest watch stream, and the last event that it has received.
function watchOf(client) {
  const opened = events.findLast(event => event.lane === story.members + client && event.text.startsWith("opens s"));
  if (!opened) return null;
  const [, stream, member] = /^opens (s\d+) to n(\d+)/.exec(opened.text) ?? [];
  const told = events.findLast(event => event.text.startsWith(`tells ${stream} events `));
  const change = told?.text.split(", ").at(-1).replace(/^(\d+) (.*?):?$/, "$2 r$1").replace(/k0(\d)/, "k$1");
  return { at: (told ?? opened).at, member: member - 1, text: `${say("watches")} → ${change ?? "…"}` };
}

/// The plan's lock clients take no actions of the user, so their cards only show their last steps.
function lockCards() {
  const steps = new Map();
  for (const event of events.filter(event => laneOf.get(event.lane)?.isNamed && !event.op)) {
    const [, number] = /^lock client (\d+)/.exec(nameOf(event)) ?? [];
    if (number) steps.set(number, event.text.replace(/^has .*/, "has the lock").replace(/^begins /, ""));
  }
  return [...steps].sort().map(([number, step]) => {
    const card = make("span", { className: "client" }, make("b", {}, `${say("lock client")} ${number} `), make("small", {}, say(step)));
    card.dataset.key = `lock-${number}`;
    return card;
  });
}

function showClients() {
  const buttons = lockCards();
  for (let client = 0; client < (plan.lesson === "fencing" ? 0 : story.clients); client++) {
    const last = lastOp.get(story.members + client), watch = watchOf(client);
    const showsWatch = watch && (!last || (last.end ?? Infinity) < watch.at);
    const told = showsWatch ? watch.text
      : last ? `${last.asked.replaceAll(" size 0", "")} → ${last.end === null ? "…" : resultOf(last)}` : say("no requests yet");
    const brief = told.replace(/^txn .* →/, "txn →");
    const member = (showsWatch ? watch : last)?.member ?? client % story.founders;
    const button = make("button", { className: "client", title: told, onclick: () => choose({ client }) },
      make("b", { textContent: `c${client} ` }), `→ n${member + 1} `, make("small", { textContent: brief }));
    button.dataset.key = `c${client}`;
    button.classList.toggle("chosen", isChosen({ client }));
    buttons.push(button);
  }
  settle($("clients"), buttons);
}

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
  if (state === "reserve") return [["Add to cluster", { fault: `members ${id} add`, lasts: "1s" }]];
  if (state === "gone") return [];
  const hasNoTimer = !timers[member] || standing(member) === "learner";
  return [["Crash", { fault: `crash ${id}` }], ["Force timeout", { fault: `timeout ${id}`, lasts: "0s" }, hasNoTimer],
    ["Power off", { fault: `power-loss ${id}` }],
    ["Pause", { fault: `pause ${id}` }], ["Isolate", { fault: `isolate ${id} with 0 both drops` }],
    ["Drop 50% of messages", { fault: `loss ${id} 500000` }], ["Slow disk", { fault: `slow-disk ${id} 50` }],
    ["Slow clock", { fault: `drift ${id} -900000` }], ["Fast clock", { fault: `drift ${id} 1000000` }],
    ["Transfer leadership here", { request: `move-leader ${id}`, client: story.clients - 1, waits: true }],
    ["Remove from cluster", { fault: `members ${id} remove`, lasts: "1s" }],
    ["Erase disk", { fault: `wipe ${id}`, lasts: "1s" }]];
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
  const speed = make("input", { type: "range", min: 0, max: 300, step: 10, disabled: clock.over });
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
  const state = JSON.stringify([chosen, key, activeFaults(), actionsOf(chosen), clock.over, say("Key")]);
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
    button.disabled = clock.over || isDisabled;
    box.push(button);
  }
  if (member !== undefined && looks[member]) box.push(clockOf(member + 1));
  const focused = $("actions").contains(document.activeElement) && document.activeElement.dataset.key;
  $("actions").replaceChildren(...box);
  if (focused) box.find(button => button.dataset.key === focused)?.focus({ preventScroll: true });
}
