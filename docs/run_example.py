"""Run a documentation page in its own folder: write its files, and run its commands and programs in order.

``python docs/run_example.py NAME`` runs an example; tests run all pages. A comment before a block says why it is not
run: ``<!-- not run: it needs Docker -->``.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

DOCS = Path(__file__).parent
FOLDER = DOCS.parent / "examples"
EXAMPLES = {
    "logistic_regression": (DOCS / "start/tutorial.md", "## The same for vectors"),
    "photos": (DOCS / "browsers/vit.md", "## Your own classes"),
    "rare_class": (FOLDER / "rare_class.md", ""),
    "slow_devices": (FOLDER / "slow_devices.md", ""),
    "smollm": (FOLDER / "smollm.md", ""),
    "spam_filter": (FOLDER / "spam_filter.md", ""),
    "text": (FOLDER / "text.md", ""),
    "vit": (DOCS / "browsers/vit.md", ""),
}
"""The page of each example, and the heading from which it is run."""
READY_S = 90
"""Seconds until a command of `LASTING` must be ready."""
LASTING = {
    "fedbus up": "Stop with Ctrl-C",
    "fedbus broker": "NATS on",
    "fedbus agent": "ready",
    "fedbus client": "connected to",
    "fedbus site join": "is connected",
}
"""Commands that run until they are stopped, and the output that shows that they are ready."""
_BLOCK = re.compile(r"(?:^<!-- not run: ([^\n]+) -->\n+)?^```(python|sh|toml)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_NAME = re.compile(r"# (\w+\.(?:py|toml))\n")
_COMMENT = re.compile(r"(^|\s+)# .*$")


class FailedError(Exception):
    """A command or program of the page failed."""


@dataclass(frozen=True)
class Block:
    """A block of code on a page, with its line and, if it is not run, the reason."""

    line: int
    language: str
    text: str
    not_run: str = ""

    @property
    def commands(self) -> list[str]:
        """Return the commands of a shell block, without comments."""
        lines = (_COMMENT.sub("", line) for line in self.text.replace("\\\n", " ").splitlines())
        return [" ".join(line.split()) for line in lines if line.strip()]

    @property
    def file(self) -> str | None:
        """Return the file name in the first line of a program or a settings file, or None."""
        named = _NAME.match(self.text)
        return named.group(1) if named else None


def blocks(page: str) -> list[Block]:
    """Return all commands and programs of a page, in order."""
    return [
        Block(page.count("\n", 0, match.start(2)) + 1, match[2], match[3], match[1] or "")
        for match in _BLOCK.finditer(page)
    ]


@dataclass
class Reader:
    """Runs the code of pages unchanged, in one folder and with one environment.

    Use it as a context manager, which stops the commands that still run.
    """

    folder: Path
    environment: dict[str, str] = field(default_factory=lambda: dict(os.environ))
    _running: list[subprocess.Popen[bytes]] = field(default_factory=list)

    def __enter__(self) -> Reader:
        self.folder.mkdir(parents=True, exist_ok=True)
        # Use this Python's fedbus.
        self.environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{self.environment.get('PATH', '')}"
        return self

    def __exit__(self, *_: object) -> None:
        for process in reversed(self._running):
            process.terminate()
        for process in self._running:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(30)
            process.kill()

    def read(self, page: str) -> None:
        """Copy the example programs to which a page links, and run all its blocks.

        Raises:
            FailedError: a command or program failed.
        """
        for program in FOLDER.glob("*.py"):
            if f"{program.name})" in page:
                (self.folder / program.name).write_bytes(program.read_bytes())
        for block in blocks(page):
            if block.not_run:
                continue
            if block.language == "python" or block.file is not None:
                self.program(block)
            for command in block.commands if block.language == "sh" else ():
                self.command(command)

    def program(self, block: Block) -> None:
        """Write a block that begins with a file name to that file, without running it. Run all other blocks.

        Tests run with pytest. A program that waits for ever keeps running in the background.
        """
        if block.file is not None:
            (self.folder / block.file).write_text(block.text, encoding="utf-8")
        elif "\ndef test_" in block.text:
            (self.folder / "test_page.py").write_text(block.text, encoding="utf-8")
            self._run([sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_page.py"])
        elif "asyncio.Event().wait()" in block.text:
            self._start([sys.executable, "-c", block.text], "")
        else:
            self._run([sys.executable, "-c", block.text])

    def command(self, line: str) -> None:
        """Run a command. Variables that it exports are also set for later commands.

        A command of `LASTING` keeps running in the background after it is ready.
        """
        print(f"$ {line}", flush=True)
        for start, ready_text in LASTING.items():
            if line.startswith(start):
                self._start(["sh", "-c", f"exec {line}"], ready_text)
                return
        variables = self.folder / ".environment"
        self._run(["sh", "-c", f"{line}\nstatus=$?; env -0 > {variables.name}; exit $status"])
        self.environment = dict(variable.split("=", 1) for variable in variables.read_text().split("\0") if variable)
        variables.unlink()

    def _run(self, argv: list[str]) -> None:
        done = subprocess.run(argv, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, check=False)
        if done.returncode:
            raise FailedError(f"exit code {done.returncode}")

    def _start(self, argv: list[str], ready_text: str) -> None:
        """Start a process, and wait until its output contains `ready_text`."""
        log = self.folder / f"said-{len(self._running)}.txt"
        with log.open("wb") as output:
            process = subprocess.Popen(argv, cwd=self.folder, env=self.environment, stdout=output, stderr=output)
        self._running.append(process)
        deadline = time.monotonic() + READY_S
        while ready_text not in log.read_text():
            if process.poll() is not None or time.monotonic() > deadline:
                raise FailedError(f"it did not say {ready_text!r}:\n{log.read_text()}")
            time.sleep(0.1)


def read_example(name: str) -> str:
    """Return the text of an example, from its heading to the end of its page."""
    page, heading = EXAMPLES[name]
    text = page.read_text(encoding="utf-8")
    return text[text.index(heading) :]


def main() -> None:
    """Command line of this module."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name", choices=sorted(EXAMPLES))
    parser.add_argument("--folder", type=Path, help="where it runs; default: runs/example-NAME")
    arguments = parser.parse_args()
    with Reader(arguments.folder or Path("runs") / f"example-{arguments.name}") as reader:
        try:
            reader.read(read_example(arguments.name))
        except FailedError as error:
            sys.exit(str(error))


if __name__ == "__main__":
    main()
