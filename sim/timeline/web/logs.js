// ---- The table of logs ----------------------------------------------------------------------------

/// Replays the changes up to the selected event, or all of them. Entries are stored by index.
function logsAt(event) {
  const logs = Array.from({ length: story.members },
    () => ({ role: "down", term: 0, commit: 0, base: 0, entries: [], changed: Infinity }));
  for (const [earlier, lane, role, term, commit, base, first, entries] of story.logs) {
    if (event && earlier > event.place + 1) break;
    const log = Object.assign(logs[lane], { role, term, commit, base });
    log.entries.length = first;
    for (const entry of entries) log.entries.push(entry);
    log.changed = earlier === event?.place + 1 ? first : Infinity;
  }
  return logs;
}

function drawLogs(event) {
  const logs = logsAt(event), table = document.createElement("table");
  const last = Math.max(...logs.map(log => log.entries.length - 1));
  const first = Math.max(1, Math.min(...logs.map(log => log.base)), last - 500);
  const indexes = Array.from({ length: Math.max(last - first + 1, 0) }, (_, offset) => first + offset);
  const add = (row, tag, text) => row.appendChild(Object.assign(document.createElement(tag), { textContent: text }));
  const titles = table.insertRow();
  add(titles, "th", event ? `Logs at ${seconds(event.at)}` : "Logs at the end");
  indexes.forEach(index => add(titles, "th", index));
  logs.forEach((log, lane) => {
    const row = table.insertRow();
    add(row, "th", `n${lane + 1} ${log.role}, term ${log.term}, commit ${log.commit}`);
    for (const index of indexes) {
      const entry = index > log.base ? log.entries[index] : null;
      const cell = add(row, "td", entry ? entry.join(":") : index <= log.base ? "snapshot" : "");
      if (!entry) continue;
      cell.style.background = termColour(entry[0], true);
      cell.className = `${index <= log.commit ? "committed" : "uncommitted"} ${index >= log.changed ? "changed" : ""}`;
      cell.title = `Entry ${index} of term ${entry[0]}, ${index <= log.commit ? "" : "not "}committed by n${lane + 1}`;
    }
  });
  const box = $("logs"), left = box.scrollLeft, wasEmpty = !box.firstChild;
  const followsEnd = left + box.clientWidth >= box.scrollWidth - 1;
  box.replaceChildren(table);
  box.scrollLeft = followsEnd ? box.scrollWidth : left;
  // The table opens on the entry that the verdict concerns.
  const accusedEntry = wasEmpty && titles.cells[indexes.indexOf(story.verdict?.entries[0]) + 1];
  if (accusedEntry?.cellIndex) box.scrollLeft = accusedEntry.offsetLeft - box.clientWidth * 0.6;
}

if (story.logs?.length) {
  $("logs").hidden = false;
  onDescribe = drawLogs;
}
