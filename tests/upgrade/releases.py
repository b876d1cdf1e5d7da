"""Run the commands of the last release or of this checkout."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from tests.commands.conftest import Running, Shell

RELEASE = "b24d00ce7"
COMMITS = ("6a2ee15", "819cc67", "65950f01", "c6f98618", "09d6d0dc", "9026a199", "c3590a83f", RELEASE)
"""All released commits. tests/stored has data of them."""
RUN_S = 240
"""Seconds for a command. A new installation compiles its modules first."""


@dataclass(frozen=True)
class Version:
    """A version of fedbus.

    Attributes:
        python: the interpreter of its environment, or None for this checkout.
    """

    python: Path | None

    async def start(self, shell: Shell, *words: str) -> Running:
        """Start this version's ``fedbus WORDS``."""
        if self.python is None:
            return await shell.start(*words)
        # The first process compiles the modules that it imports, and the later ones use its results.
        program = str(self.python.with_name("fedbus"))
        return await shell.start_program(program, *words, PYTHONPATH="", PYTHONDONTWRITEBYTECODE="")

    async def run(self, shell: Shell, line: str) -> str:
        """Run this version's ``fedbus LINE``, check that it succeeds, and return its output."""
        running = await self.start(shell, *line.split())
        assert await running.ended(within_s=RUN_S) == 0, running.said
        return running.said


TODAY = Version(None)
