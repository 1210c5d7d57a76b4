"""Fails unless the code of the core that no seed reaches is exactly what the exceptions list.

Reads the JSON of `cargo llvm-cov report` from standard input. `sim/coverage.sh` runs it.

A *branch* is a run of regions in a called function, or in one of its closures, that never executed.
A failed assertion is no branch. Neither is a `?`, because the error has its own where it is created.
"""

import json
import re
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import tomllib

ROOT = Path(__file__).resolve().parent.parent
EXCEPTIONS = Path("sim/coverage-exceptions.toml")
SOURCES = ("src/", "raft/src/")
SIGNATURE = re.compile(r"(?:pub(?:\(.*?\))? )?(?:const )?fn (\w+)")
ASSERTION = re.compile(r"\b(?:assert\w*|panic|unreachable)!\(")
# A match arm or a block that does nothing but panic.
PANIC = re.compile(r"(?:[^;=\n]*=>)?[\s{]*(?:panic|unreachable)!")
LOOKAROUND = 400


class Region(NamedTuple):
    """A range of a file's bytes."""

    start: int
    end: int


class Name(NamedTuple):
    """A function. Namesakes in one file count as one."""

    file: str
    function: str


@dataclass
class Unreached:
    functions: set[Name] = field(default_factory=set)
    # The line of each branch.
    branches: dict[Name, list[int]] = field(default_factory=lambda: defaultdict(list))


class Source:
    def __init__(self, file: str) -> None:
        # LLVM counts columns in bytes, which this encoding maps to one character each.
        self.text = (ROOT / "core" / file).read_text(encoding="latin-1")
        self.line_starts = [0, *(match.end() for match in re.finditer("\n", self.text))]

    def offset(self, line: int, column: int) -> int:
        return self.line_starts[line - 1] + column - 1

    def line(self, region: Region) -> int:
        return self.text.count("\n", 0, region.start) + 1

    def is_branch(self, region: Region) -> bool:
        if self.text[region.start : region.end] == "?":
            return False
        after = self.text[region.start : region.start + LOOKAROUND]
        if PANIC.match(after):
            return False
        before = self.text[max(0, region.start - LOOKAROUND) : region.start]
        arguments = [before[match.start() :] for match in ASSERTION.finditer(before)]
        return not any(text.count("(") > text.count(")") for text in arguments[-1:])


read_source = cache(Source)


def count_regions(report: Any) -> dict[str, Counter[Region]]:
    """Returns how often each region of each file was executed, by all instances of its function."""
    files: dict[str, Counter[Region]] = defaultdict(Counter)
    for record in report["data"][0]["functions"]:
        file = record["filenames"][0].removeprefix(f"{ROOT}/core/")
        if not file.startswith(SOURCES):
            continue
        source = read_source(file)
        for line, column, end_line, end_column, count, file_number, *_ in record[
            "regions"
        ]:
            if file_number == 0:
                region = Region(
                    source.offset(line, column), source.offset(end_line, end_column)
                )
                files[file][region] += count
    if not any(counts.total() for counts in files.values()):
        sys.exit("error: the report has no call of the core")
    return files


def find_unreached(report: Any) -> Unreached:
    unreached = Unreached()
    for file, counts in count_regions(report).items():
        source, name = read_source(file), Name(file, "")
        is_called = was_reached = False
        for region, count in sorted(counts.items()):
            if signature := SIGNATURE.match(source.text, region.start):
                name, is_called = Name(file, signature[1]), count > 0
                was_reached = True
                if not is_called:
                    unreached.functions.add(name)
            elif count > 0:
                was_reached = True
            elif is_called and was_reached and source.is_branch(region):
                unreached.branches[name].append(source.line(region))
                was_reached = False
    return unreached


def compare(unreached: Unreached, exceptions: list[dict[str, Any]]) -> Iterator[str]:
    """Yields each difference between what is unreached and what is listed."""
    functions, branches = set(unreached.functions), dict(unreached.branches)
    listed: Counter[Name] = Counter()
    for exception in exceptions:
        if not exception["reason"] or not (ROOT / exception["test"]).exists():
            yield f"an exception has no reason, or no test at {exception['test']}"
        for prefix in exception.get("modules", []):
            matches = {
                name for name in {*functions, *branches} if name.file.startswith(prefix)
            }
            if not matches:
                yield f"seeds reach all of {prefix}, so its exception is no longer needed"
            functions -= matches
            branches = {
                name: lines for name, lines in branches.items() if name not in matches
            }
        for file, names in exception.get("functions", {}).items():
            for name in (Name(file, function) for function in names):
                if name not in functions:
                    yield f"seeds call {name.function} in {file}, so its exception is no longer needed"
                functions.discard(name)
        for file, counts in exception.get("branches", {}).items():
            listed.update(
                {Name(file, function): count for function, count in counts.items()}
            )
    for file, function in sorted(functions):
        yield f"no seed calls {function} in {file}"
    for name in sorted({*branches, *listed}):
        lines = branches.get(name, [])
        if len(lines) != listed[name]:
            yield (
                f"{name.function} in {name.file} has {len(lines)} unreached branches, at lines "
                f"{lines}, but the exceptions list {listed[name]}"
            )


def main() -> None:
    unreached = find_unreached(json.load(sys.stdin))
    listed = tomllib.loads((ROOT / EXCEPTIONS).read_text(encoding="utf-8"))
    if errors := list(compare(unreached, listed["exception"])):
        print(*(f"error: {error}" for error in errors), sep="\n", file=sys.stderr)
        sys.exit(f"Make a seed reach that code, or update {EXCEPTIONS}.")
    branches = sum(map(len, unreached.branches.values()))
    print(
        f"The seeds reach all of the core, except the {len(unreached.functions)} functions and "
        f"{branches} branches in {EXCEPTIONS}."
    )


if __name__ == "__main__":
    main()
