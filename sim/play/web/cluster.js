// ---- The cluster: members, links, messages, clients -----------------------------------------------

const cluster = $("cluster"), links = $("links");
/// What the members look like at the time that is shown.
let looks = [];
/// What actions are about: { member }, { link: [one, other] } or { client }.
let chosen = { member: 0 };
/// Messages: sent, arrives (none if it never does), from, to, kind.
let flights = [];
let places = [];
/// Each card's center and size, in pixels.
let cards = [];
/// The approximate width and height of a member's card, of a smaller one, and of a message, in rem.
const CARD = [11.5, 8], SMALL_CARD = [8.2, 5], FLIGHT = [7.7, 1.7];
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

/// The members that have a card. Of the spare machines, that is only the next one.
function membersShown() {
  const nextSpare = looks.findIndex(look => look.state === "reserve");
  return [...looks.keys()].filter(member => looks[member].state !== "reserve" || member === nextSpare);
}
const isCrowded = () => membersShown().length > 4;
const cardSize = () => isCrowded() ? SMALL_CARD : CARD;
const isAbsent = look => ["reserve", "gone", "rejected"].includes(look.state);

/// Shows members, links and clients as they are.
function showCluster() {
  const members = membersShown(), count = members.length;
  links.replaceChildren();
  showClients();
  showActions();
  cluster.classList.toggle("crowded", isCrowded());
  cluster.style.minHeight = `${count > 7 ? 26 : 17}rem`;
  // The members form a ring, stretched to fill the panel. Four of them form a square.
  const ring = members.map((_, place) => 2 * Math.PI * (count === 4 ? place - .5 : place) / count);
  const stretch = (values, length, size) => {
    const low = Math.min(...values), range = Math.max(...values) - low, margin = size / 2 * rem() + 2;
    return values.map(value => margin + (length - 2 * margin) * (range < .01 ? .5 : (value - low) / range));
  };
  const xs = stretch(ring.map(Math.sin), cluster.clientWidth, cardSize()[0]);
  const ys = stretch(ring.map(angle => -Math.cos(angle)), cluster.clientHeight, cardSize()[1]);
  places = [];
  members.forEach((member, place) => places[member] = [xs[place], ys[place]]);
  settle($("members"), members.map(memberButton));
  cards = [...$("members").children].map(card => [card.offsetLeft, card.offsetTop, card.offsetWidth, card.offsetHeight]);
  showLinks(members.filter(member => !isAbsent(looks[member])));
  showTimers();
  showFlights();
  showLogs();
}

/// Returns the point nearest to [x, y] at which a box of this size, in rem, covers no obstacle.
function freePlace([x, y], size, obstacles) {
  const [width, height] = size.map(length => length * rem());
  const isFree = ([x, y]) => Math.abs(x - cluster.clientWidth / 2) <= (cluster.clientWidth - width) / 2
    && Math.abs(y - cluster.clientHeight / 2) <= (cluster.clientHeight - height) / 2
    && obstacles.every(([left, top, wide, high]) => Math.abs(x - left) >= (width + wide) / 2 || Math.abs(y - top) >= (height + high) / 2);
  for (let distance = 0; distance < cluster.clientWidth / 2; distance += 4) {
    const around = Array.from({ length: 16 }, (_, step) => step * Math.PI / 8);
    const place = around.map(angle => [x + distance * Math.cos(angle), y + distance * Math.sin(angle)]).find(isFree);
    if (place) return place;
  }
  return [x, y];
}

/// Draws every link. In a crowded cluster, only those of the selected member have a button.
function showLinks(members) {
  const focus = chosen.member ?? chosen.link?.[0] ?? members[0], size = isCrowded() ? 1.6 : 2.1;
  const buttons = [], obstacles = [...cards];
  for (const link of members.flatMap(one => members.filter(other => other > one).map(other => [one, other]))) {
    const [one, other] = link, [[x, y], [toX, toY]] = [places[one], places[other]];
    const cut = isCut(one, other) || isCut(other, one);
    const line = document.createElementNS(links.namespaceURI, "line");
    for (const [name, value] of Object.entries({ x1: x, y1: y, x2: toX, y2: toY })) line.setAttribute(name, value);
    line.classList.toggle("cut", cut);
    links.append(line);
    if (isCrowded() && !link.includes(focus)) continue;
    // Diagonals cross in the middle, so their buttons are off center.
    const part = [1, members.length - 1].includes(other - one) ? .5 : .42;
    const place = freePlace([x + (toX - x) * part, y + (toY - y) * part], [size, size], obstacles);
    obstacles.push([...place, size * rem(), size * rem()]);
    buttons.push(linkButton(link, cut, place));
  }
  settle($("link-buttons"), buttons);
}

function linkButton(link, cut, place) {
  const [one, other] = link.map(member => member + 1);
  const button = make("button", { className: "link", textContent: cut ? "✂" : "·", onclick: () => choose({ link }) });
  button.dataset.key = `link-${one}-${other}`;
  button.title = button.ariaLabel = `n${one} – n${other}`;
  [button.style.left, button.style.top] = place.map(length => `${length}px`);
  button.classList.toggle("chosen", isChosen({ link }));
  return button;
}

function isCut(from, to) {
  const words = [`isolate ${from + 1} `, `isolate ${to + 1} `];
  return activeFaults().some(({ words: what }) =>
    words.some(start => what.startsWith(start)) || what.startsWith("cut ") && what.includes(` ${from + 1}>${to + 1}`));
}

function memberButton(member) {
  const look = looks[member], runs = isUp(look), absent = { reserve: "spare", gone: "removed", rejected: "rejected" }[look.state];
  // A small card has room for only one word.
  const running = isCrowded() && standing(member) === "learner" ? "learner" : look.role;
  const role = say(absent ?? (look.state === "running" ? running : look.state));
  const button = make("button", { className: `member ${look.role}`, onclick: () => choose({ member }) },
    make("span", { className: "line name" }, make("b", {}, `n${member + 1}`), make("small", {}, say(standing(member))), role),
    ...absent ? [] : cardLines(member));
  button.title = keysOf(member).join("\n");
  button.style.width = `${cardSize()[0]}rem`;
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
  const [width, height] = [0, 1].map(axis => (cardSize()[axis] + FLIGHT[isCrowded() ? 1 : axis]) * rem());
  const edge = Math.min(width / Math.abs(dx), height / Math.abs(dy), .85) / 2;
  const part = edge + (1 - 2 * edge) * progress, aside = FLIGHT[1] * rem() / Math.hypot(dx, dy);
  const arrow = make("i");
  arrow.style.rotate = `${Math.atan2(dy, dx)}rad`;
  const button = make("button", { className: "flight", title: `${kinds[kind].name} n${from + 1} → n${to + 1}` },
    arrow, make("span", {}, arrives ? "" : "✗ ", kinds[kind].name));
  // A moving button would leave the pointer before the click completes.
  button.onpointerdown = () => run(false);
  button.onclick = () => selectFlight(flight);
  button.dataset.key = `flight-${place}`;
  button.classList.toggle("heartbeat", kinds[kind].name.startsWith("Heartbeat"));
  button.classList.toggle("chosen", place === selectedSend());
  const hasName = !isCrowded() || place === selectedSend();
  const size = hasName ? [3.4 + .52 * kinds[kind].name.length, 1.8] : [1.6, 1.6];
  const [x, y] = freePlace([places[from][0] + dx * part - dy * aside, places[from][1] + dy * part + dx * aside], size, cards);
  Object.assign(button.style, {
    left: `${x}px`, top: `${y}px`,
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
  return { at: (told ?? opened).at, member: member - 1, text: `${say("watches")} → ${say(change ?? "…")}` };
}

/// The plan's lock clients take no actions of the user, so their cards only show their last steps.
function lockCards() {
  const steps = new Map();
  for (const event of events.filter(event => laneOf.get(event.lane)?.isNamed && !event.op)) {
    const [, number] = /^lock client (\d+)/.exec(laneOf.get(event.lane).name) ?? [];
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
      : last ? `${say(last.asked).replaceAll(" size 0", "")} → ${last.end === null ? "…" : resultOf(last)}` : say("no requests yet");
    const brief = !showsWatch && last?.asked.startsWith("txn ") ? told.replace(/^.* →/, `${say("txn")} →`) : told;
    const member = (showsWatch ? watch : last)?.member ?? client % story.founders;
    const button = make("button", { className: "client", title: told, onclick: () => choose({ client }) },
      make("b", { textContent: `c${client} ` }), `→ n${member + 1} `, make("small", { textContent: brief }));
    button.dataset.key = `c${client}`;
    button.classList.toggle("chosen", isChosen({ client }));
    buttons.push(button);
  }
  settle($("clients"), buttons);
}
