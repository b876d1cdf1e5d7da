"""Measure how long commands take for files of classes and labels with 60 MB, just within their limit.

``python -m benchmarks label_files`` prints each command's processor time, and the end of its answer. An upload runs the
program with which the dashboard prepares it.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import itertools
import resource
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from PIL import Image

from fedbus.labels.label_list import LabelList
from tests.support.label_lists import listed, random_photos, random_pixels

BYTES = 60_000_000
CLASSES = [f"{colour} thing {number}" for colour in ("red", "green") for number in range(500)]
PHOTOS = 20
FEDBUS = (sys.executable, "-m", "fedbus")
READ_LISTS = """
from fedbus.bus.errors import FedbusError
from fedbus.labels.known_photos import KnownPhotos
try:
    KnownPhotos("shop", [], 0, print).read_lists(("apple", "pear", "leek"), print)
except FedbusError as error:
    print(error.message)
"""
"""What a run with a labeller does with the lists in its folder."""
UPLOAD = """
from pathlib import Path
from fedbus.dashboard.uploads.jobs import JobRequest
from fedbus.dashboard.uploads.prepare_worker import prepare
prepare(JobRequest(folder=Path.cwd(), name="upload", options={}), lambda *report, **details: None)
print("prepared")
"""


def fill(name: str, line: Callable[[int], str], start: str = "", end: str = "") -> None:
    """Write a file of `BYTES` with numbered lines."""
    Path(name).parent.mkdir(exist_ok=True)
    with Path(name).open("w") as file:
        size = file.write(start)
        for first in itertools.count(0, 1000):
            size += file.write("".join(map(line, range(first, first + 1000))))
            if size >= BYTES:
                break
        file.write(end)


def cases() -> Iterator[tuple[str, Callable[[], tuple[str, ...]]]]:
    """Yield each case's name, and a function that writes its files and returns its command."""

    def classes(line: Callable[[int], str], start: str = "", end: str = "") -> tuple[str, ...]:
        fill("classes", line, start, end)
        Path("answers.json").write_text('{"1.png": "cat"}')
        return (*FEDBUS, "data", "labels", "match", "answers.json", "--classes", "classes", "-o", "out.json")

    yield "classes: names", lambda: classes(lambda number: f"c{number}\n")
    yield "classes: empty lines", lambda: classes(lambda number: "\n" * 60, "cat\ndog\n")
    yield "classes: descriptions", lambda: classes(lambda number: f"c{number},x\n", "name,description\n")
    yield "classes: JSON list", lambda: classes(lambda number: f'"c{number}",', "[", '"c"]')
    yield "classes: JSON object", lambda: classes(lambda number: f'"c{number}":"",', "{", '"c":""}')

    def answers(line: Callable[[int], str], start: str = "{", end: str = '"last":null}') -> tuple[str, ...]:
        fill("answers.json", line, start, end)
        Path("classes").write_text("\n".join(CLASSES))
        return (*FEDBUS, "data", "labels", "match", "answers.json", "--classes", "classes", "-o", "out.json")

    def repeated(number: int) -> str:
        return f'"photos/{number:040}.png":"A {CLASSES[number % 1000] if number % 10 else "red kite"}.",'

    def matched_twice() -> tuple[str, ...]:
        command = answers(repeated)
        fill("out.json", lambda number: f'"photos/{number:040}.png":"{CLASSES[0]}",', '{"matched":{', _END_OF_LABELS)
        return command

    def reviewed() -> tuple[str, ...]:
        matched_twice()
        return (*FEDBUS, "data", "labels", "review", "out.json", *("--set", f"last={CLASSES[1]}") * 100)

    yield "answers and an earlier label file", matched_twice
    yield "answers: all different", lambda: answers(lambda number: f'"{number}.png":"red object {number}",')
    yield "answers: most different", lambda: answers(lambda number: f'"{number:040}":"red kite {number % 49_999}",')
    yield "answers: one long text", lambda: answers(lambda number: f"word{number} ", '{"1.png":"', '"}')
    yield "label file: 100 corrections", reviewed

    def lists(line: Callable[[str, int], str]) -> tuple[str, ...]:
        labels = asyncio.run(listed(random_photos(PHOTOS)))
        content = labels.path.read_text()
        fill(str(labels.path), lambda number: line(content.splitlines()[1], number), content)
        other = LabelList.of_folder("other")
        shutil.copy(labels.path, other.path)
        shutil.copy(labels.store_path, other.store_path)
        return (sys.executable, "-c", READ_LISTS)

    yield "two lists: rows", lambda: lists(lambda row, number: f"{row}\n")
    yield "two lists: empty rows", lambda: lists(lambda row, number: ",,,,,\n")

    def tables(line: Callable[[int], str], start: str, *names: str) -> tuple[str, ...]:
        for number in range(PHOTOS):
            Path("source/images").mkdir(parents=True, exist_ok=True)
            Image.fromarray(random_pixels(number)).save(f"source/images/{number}.png")
        for name in names:
            fill(f"source/{name}", line, start)
        return (*FEDBUS, "data", "prepare", "source", "-o", "out")

    def row(number: int) -> str:
        return f"images/{number}.png,{CLASSES[number % 2]}\n"

    def json_row(number: int) -> str:
        return f'{{"file_name":"images/{number}.png","label":"{CLASSES[number % 2]}"}}\n'

    yield "photos with two tables", lambda: tables(row, "file,label\n", "train.csv", "test.csv")
    yield "photos with two JSON files", lambda: tables(json_row, "", "train.jsonl", "test.jsonl")

    def named_table() -> tuple[str, ...]:
        tables(row, "file,label\n", "train.csv", "test.csv")
        return (*FEDBUS, "data", "prepare", "source/train.csv", "--held-out", "source/test.csv", "-o", "out")

    def upload(*names: str) -> tuple[str, ...]:
        tables(row, "file,label\n", *names)
        return (sys.executable, "-c", UPLOAD)

    yield "two tables that name photos", named_table
    yield "upload: photos with two tables", lambda: upload("train.csv", "test.csv")


_END_OF_LABELS = (
    f'"last":"{CLASSES[0]}"}},"ambiguous":{{}},"rejected":{{}},"settled":[],"classes":["{CLASSES[0]}","{CLASSES[1]}"]}}'
)


def measure(command: tuple[str, ...], limit_s: int) -> tuple[float, str]:
    """Return a command's processor time and its last line."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    ended = subprocess.run(
        command,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_CPU, (limit_s, limit_s)),
    )
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return seconds, "no answer" if ended.returncode < 0 else " ".join(ended.stdout.split())[-150:]


def main() -> None:
    """Run the chosen cases."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", default="", help="beginning of the names of the cases")
    parser.add_argument("--limit", type=int, default=100, help="processor seconds after which a command is ended")
    arguments = parser.parse_args()
    for name, prepare in cases():
        if name.startswith(arguments.only):
            with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
                seconds, answer = measure(prepare(), arguments.limit)
            print(f"{name:35} {seconds:5.1f} s  {answer}")


if __name__ == "__main__":
    main()
