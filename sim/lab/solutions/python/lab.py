"""The lab's protocol, version 1. You need not change this file."""

from __future__ import annotations

import json
import sys

# A node starts many times in each run, and importing `typing` would be a third of that time.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Protocol

    class Node(Protocol):
        def on_start(self, start: dict[str, Any]) -> None: ...
        def on_timer(self, name: str) -> None: ...
        def on_message(self, sender: int, body: Any) -> None: ...
        def on_written(self, write_id: int) -> None: ...
        def on_request(self, request: dict[str, Any]) -> None: ...
        def report(self) -> dict[str, Any]: ...


now = 0  # The simulated time of the current input, in milliseconds.
_lines: list[str] = []
_encode = json.JSONEncoder(separators=(",", ":")).encode


def _output(kind: str, **fields: Any) -> None:
    _lines.append(_encode({"type": kind, **fields}))


def send(to: int, body: Any) -> None:
    """Sends a message. The network may lose, delay, duplicate or reorder it."""
    _output("send", to=to, body=body)


def set_timer(name: str, min_ms: int, max_ms: int | None = None) -> None:
    """Calls `on_timer` once, after a random time in that range. Replaces a timer of that name."""
    _output("timer", name=name, min=min_ms, max=max_ms or min_ms)


def write(write_id: int, values: dict[str, Any]) -> None:
    """Stores keys atomically, and deletes those set to None. `on_written` confirms that."""
    _output("write", id=write_id, values=values)


def apply(index: int, command: Any) -> None:
    """Tells the lab that the state machine has applied the next entry."""
    _output("apply", index=index, command=command)


def restore(index: int, state: Any = None) -> None:
    """Tells the lab that a snapshot up to `index` has replaced the state machine."""
    _output("restore", index=index, state=state)


def reply(request_id: int, ok: bool, result: Any = None) -> None:
    """Responds to a client's request."""
    _output("reply", id=request_id, ok=ok, result=result)


def run(node: Node) -> None:
    """Passes each input to `node`. `print` goes to stderr, which the lab shows in its reports."""
    global now
    stdout, sys.stdout = sys.stdout, sys.stderr
    for line in sys.stdin:
        event = json.loads(line)
        now = event["now"]
        if event["type"] == "message":
            node.on_message(event["from"], event["body"])
        elif event["type"] == "timer":
            node.on_timer(event["name"])
        elif event["type"] == "written":
            node.on_written(event["id"])
        elif event["type"] == "request":
            node.on_request(event)
        elif event["type"] == "start":
            node.on_start(event)
        _output("done", **node.report())
        sys.stderr.flush()
        stdout.write("\n".join(_lines) + "\n")
        stdout.flush()
        _lines.clear()
