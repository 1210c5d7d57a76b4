// Uses the page of a failed run, and posts the first expectation that does not hold.

function expect(holds, what) {
  if (!holds) throw new Error(what);
}

const press = (key, target = document.body) => target.dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: true }));

function search(text) {
  $("search").value = text;
  $("search").dispatchEvent(new Event("input"));
}

const isLaneInView = lane => lane.y >= $("scroll").scrollTop && lane.y + lane.h <= $("scroll").scrollTop + $("scroll").clientHeight + 1;
const isRowInView = event => isShown(event) && event.row * ROW >= list.scrollTop && event.row * ROW < list.scrollTop + list.clientHeight;

function tryOpening() {
  const lane = laneOf.get(story.verdict.members[0]);
  expect(innerHeight <= 650 && lane.y + lane.h > $("scroll").clientHeight, `the lanes must not fit into ${innerHeight} pixels`);
  expect(isLaneInView(lane), "the accused member is in view");
  expect(showsHistory && shown.length < 100 && selected.isViolation, "the page opens on the history");
  document.body.style.height = `${innerHeight - 40}px`;
  dispatchEvent(new Event("resize"));
  expect(isLaneInView(lane), "it stays in view in a smaller window");
  press("h");
  expect(shown.length > 300, "h shows all events");
  select(shown.find(event => event.lane === 0));
  expect(isLaneInView(laneOf.get(0)), "selecting an event scrolls to its lane");
  press("v");
  expect(isLaneInView(lane), "v scrolls to the accused member");
}

function tryCauses() {
  select(events.findLast(event => event.op?.accused));
  const links = [...$("detail").querySelectorAll("button")];
  expect(links.some(link => link.textContent.includes("commits")), "a response is caused by a commit");
  links.at(-1).click();
  expect(selected.op?.accused && selected.call !== undefined, "its chain begins with the request");
}

function trySearch() {
  search("skipped");
  expect(shown.some(event => event.text.startsWith("fault 1 skipped")), "a skipped fault is marked");
  search("fault");
  press("v");
  expect(selected.isViolation && isRowInView(selected), "the verdict is found during a search");
  search("commits");
  const hit = shown[shown.length >> 1];
  select(hit);
  search("");
  expect(selected === hit && isRowInView(hit), "the list stays at a hit");
  search("heartbeat");
  expect(!shown.length && $("count").textContent.includes("hidden"), "hidden matches are announced");
  press("Enter", $("search"));
  expect(/Heartbeat/.test(selected.text), "Enter shows them");
  search("");
}

function tryControls() {
  press("0");
  const fault = story.faults.at(-1), box = faultBox(fault);
  expect(at(box.left + 1, box.y + 1)?.number === fault[5].event, "a fault's bar can be selected");
  press("v");
  $("logs").scrollLeft = 30;
  step(-1);
  expect($("logs").scrollLeft === 30, "the table of logs stays where it is");
  $("filters").open = true;
  const button = $("messages").querySelector("button");
  button.focus();
  button.click();
  expect(document.activeElement === button, "a filter keeps the focus");
}

requestAnimationFrame(() => {
  let error = null;
  try {
    [tryOpening, tryCauses, trySearch, tryControls].forEach(part => part());
  } catch (thrown) {
    error = thrown.stack;
  }
  fetch("/results", { method: "POST", body: JSON.stringify({ error }) });
});
