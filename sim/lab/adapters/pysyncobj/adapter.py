"""PySyncObj as a node of the lab, for stages 1 to 3.

The library assumes TCP and writes its journal synchronously, so it needs the options
`--ordered-links --blocking-writes`. The adapter replaces its clock, transport and journal.
Its log begins with a placeholder at index 1, so its indexes exceed the lab's by one.
"""

from __future__ import annotations

import base64
import json
import pickle
import random
import sys
from typing import Any

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, replicated, syncobj
from pysyncobj.journal import Journal
from pysyncobj.node import Node
from pysyncobj.transport import Transport

Json = dict[str, Any]
Entry = tuple[bytes, int, int]  # The command, the index and the term.

TICK_MS = 20
ROLES = ["follower", "candidate", "leader"]
REGULAR_COMMAND = 0


def output(kind: str, **fields: Any) -> None:
    print(json.dumps({"type": kind, **fields}))


def encode(value: Any) -> str:
    return base64.b64encode(pickle.dumps(value)).decode()


def decode(text: str) -> Any:
    return pickle.loads(base64.b64decode(text))


def command_of(entry: Entry) -> int | None:
    """Returns the argument of a replicated call, or None for one of the library's own entries."""
    kind, call = entry[0][0], entry[0][1:]
    return int(pickle.loads(call)[1][0]) if kind == REGULAR_COMMAND else None


class LabTransport(Transport):
    def send(self, node: Node, message: Json) -> bool:
        shown = {**message, "entries": len(message.get("entries", []))}
        fields = (f"{name}={value}" for name, value in shown.items() if name != "type")
        label = " ".join([message["type"], *fields])
        output("send", to=int(node.id), body=encode(message), label=label)
        return True


class LabJournal(Journal):
    """Stores what the library's FileJournal stores, at the same moments."""

    def __init__(self, disk: Json) -> None:
        self.entries: list[Entry] = decode(disk["entries"]) if "entries" in disk else []
        self.meta: Json = disk.get("meta", {"commit": 1, "term": 0, "vote": None})

    def __getitem__(self, item: Any) -> Any:
        return self.entries[item]

    def __len__(self) -> int:
        return len(self.entries)

    def add(self, command: bytes, index: int, term: int) -> None:
        self.entries.append((command, index, term))
        output("write", id=0, values={"entries": encode(self.entries)})

    def deleteEntriesFrom(self, position: int) -> None:
        del self.entries[position:]
        output("write", id=0, values={"entries": encode(self.entries)})

    def setRaftCommitIndex(self, index: int) -> None:
        self.meta["commit"] = index

    def getRaftCommitIndex(self) -> int:
        return int(self.meta["commit"])

    def setCurrentTerm(self, term: int, vote: str | None) -> None:
        self.meta.update(term=term, vote=vote)
        output("write", id=0, values={"meta": self.meta})

    def getCurrentTerm(self) -> int:
        return int(self.meta["term"])

    def getVotedForNodeId(self) -> Any:
        return self.meta["vote"]

    def onOneSecondTimer(self) -> None:
        output("write", id=0, values={"meta": self.meta})


class Service(SyncObj):
    @replicated
    def propose(self, command: int) -> None:
        """Before stage 4, the state machine has no state."""


class Adapter:
    def __init__(self, start: Json) -> None:
        if start["stage"] > 3:
            sys.exit("this adapter supports stages 1 to 3")
        self.now: int = start["now"]
        self.applied = 0
        self.replies: list[tuple[int, bool]] = []
        self.journal = LabJournal(start["disk"])
        random.seed(start["seed"])
        syncobj.monotonicTime = lambda: self.now / 1000
        syncobj.createJournal = lambda _: self.journal
        own = Node(str(start["id"]))
        others = [Node(str(node)) for node in start["nodes"] if node != start["id"]]
        config = SyncObjConf(
            autoTick=False, raftMinTimeout=0.15, raftMaxTimeout=0.3, appendEntriesPeriod=0.04
        )
        self.transport = LabTransport(None, own, others)
        self.service = Service(own, others, config, transport=self.transport)

    def handle(self, event: Json) -> None:
        self.now = event["now"]
        if event["type"] in ("start", "timer"):
            output("timer", name="tick", min=TICK_MS)
        elif event["type"] == "message":
            self.transport._onMessageReceived(Node(str(event["from"])), decode(event["body"]))
        elif event["type"] == "connected":
            self.transport._onNodeConnected(Node(str(event["node"])))
        elif event["type"] == "disconnected":
            self.transport._onNodeDisconnected(Node(str(event["node"])))
        elif event["type"] == "request":

            def on_result(_: None, error: int) -> None:
                self.replies.append((event["id"], error == FAIL_REASON.SUCCESS))

            self.service.propose(event["command"], callback=on_result)
        # The library's own loop also ticks whenever a socket has woken it.
        self.service.doTick()
        self.report()

    def report(self) -> None:
        status, entries = self.service.getStatus(), self.journal.entries[1:]
        for entry in entries[self.applied : status["last_applied"] - 1]:
            self.applied += 1
            output("apply", index=self.applied, command=command_of(entry))
        for request, is_ok in self.replies:
            output("reply", id=request, ok=is_ok)
        self.replies.clear()
        log = [{"term": entry[2], "command": command_of(entry)} for entry in entries]
        role, commit = ROLES[status["state"]], status["commit_idx"] - 1
        output("done", term=status["raft_term"], role=role, commit=commit, log=log)
        sys.stdout.flush()


def main() -> None:
    adapter = None
    for event in map(json.loads, sys.stdin):
        adapter = adapter or Adapter(event)
        adapter.handle(event)


if __name__ == "__main__":
    main()
