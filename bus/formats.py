"""The numbers of stored formats. Earlier data are migrated when they are opened, and later ones are refused."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import dataclass

from fedbus.bus.errors import FedbusError

UNNUMBERED = 0
"""The format of data from before formats had numbers. Their migration recognises their age by their content."""


class LaterFormatError(FedbusError):
    """A later version of fedbus has written these data. This one has not changed them.

    [Upgrade](../operate/upgrading.md) fedbus to open them.
    """

    code = "later_format"


@dataclass(frozen=True)
class StoredFormat:
    """A kind of stored data.

    Attributes:
        name: what messages call it, such as "the dataset".
        number: the format that this version writes. Increase it with each change that an earlier one would misread.
    """

    name: str
    number: int

    def refuse_later(self, found: int, source: object) -> None:
        """Raise LaterFormatError if the data in ``source`` have a later format."""
        if found > self.number:
            raise LaterFormatError(
                f"{self.name} {source} has format {found}, and this version of fedbus reads up to {self.number}",
                hint="upgrade fedbus; nothing was changed",
            )

    def refuse_later_json(self, content: str | bytes, source: object) -> None:
        """Raise LaterFormatError if a JSON object has a later ``version``. Call it before calling a file malformed."""
        with suppress(ValueError, RecursionError):
            match json.loads(content):
                case {"version": int(found)}:
                    self.refuse_later(found, source)
