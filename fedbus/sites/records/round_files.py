"""Keep a file for each round in a site's folder of a run, such as ``state.3``.

One file would not do: a site can score a round while it trains a later one, and can be asked to repeat a round.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.systems import when_free


@dataclass(frozen=True)
class RoundFiles:
    """The files in ``folder`` whose names consist of ``name`` and the number of a round."""

    folder: Path
    name: str

    def rounds(self) -> list[int]:
        """Return the rounds that have a file, in ascending order."""
        return sorted(int(path.suffix[1:]) for path in self.folder.glob(f"{self.name}.*"))

    def write(self, number: int, content: bytes) -> None:
        """Write the file of a round."""
        write_atomically(self._path(number), content)

    def of(self, number: int) -> bytes | None:
        """Return the content of a round's file, if it has one."""
        path = self._path(number)
        return path.read_bytes() if path.exists() else None

    def newest(self, last: int) -> bytes | None:
        """Return the content of the newest file up to the round ``last``, if there is one."""
        rounds = self._until(last)
        return self.of(rounds[-1]) if rounds else None

    def drop_outdated(self, last: int) -> None:
        """Delete the files that are older than the one that ``newest(last)`` reads."""
        for number in self._until(last)[:-1]:
            when_free(self._path(number).unlink)

    def drop_from(self, first: int) -> None:
        """Delete the files of the round ``first`` and of all later ones."""
        for number in self.rounds():
            if number >= first:
                when_free(self._path(number).unlink)

    def _until(self, last: int) -> list[int]:
        return [number for number in self.rounds() if number <= last]

    def _path(self, number: int) -> Path:
        return self.folder / f"{self.name}.{number}"
