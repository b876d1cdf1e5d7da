"""Read the dashboard's short form "Learn from visitors", which requests a run with class sums."""

from __future__ import annotations

import json
import re
import shlex
from typing import Literal

from pydantic import Field

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.visitors import MAX_PLACES
from fedbus.agents.runtime.request_body import Body
from fedbus.data.class_descriptions import classes_in_json
from fedbus.data.errors import ClassNamesError
from fedbus.tools.starting.request import RunRequest

Examples = Literal["texts", "multilingual", "photos"]
ENCODERS: dict[Examples, str] = {
    "texts": "sentence-transformers/all-MiniLM-L6-v2",
    "multilingual": "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2",
    "photos": "facebook/dinov2-small",
}
"""The encoder for each kind of example. The list is fixed, since a free name could be a path on the gateway's disk."""
_BEFORE_DESCRIPTION = re.compile(r":(?:\s|$)|\N{FULLWIDTH COLON}|\t")
"""Separates a class from its description. A colon needs a space after it, so that ``16:9`` stays one name. A tab comes
from pasting two columns of a spreadsheet."""
_COMMA = re.compile(r"[,\N{FULLWIDTH COMMA}\N{IDEOGRAPHIC COMMA}]")


class VisitorForm(Body):
    """The filled-in form.

    Attributes:
        name: empty for a name with the current time.
        classes: lines such as ``billing`` or ``billing: invoices``, or one line of names with commas.
        visitors: their number in a round, as text.
    """

    name: str = Field(default="", max_length=200)
    examples: Examples
    classes: str
    visitors: str = Field(default="5", max_length=200)

    def problems(self) -> dict[str, str]:
        """Return what to correct, by the name of the field. The gateway checks ``name``."""
        problems = {}
        if problem := self._problem_of_classes():
            problems["classes"] = problem
        if not (self.visitors.strip().isdecimal() and 1 <= int(self.visitors) <= MAX_PLACES):
            problems["visitors"] = f"enter a whole number from 1 to {MAX_PLACES:,}"
        return problems

    def request(self) -> RunRequest:
        """Return the request of a form without problems."""
        draft = Draft().changed(
            fields.STRATEGY.to(CLASS_SUMS),
            fields.PLACES.to(int(self.visitors)),
            fields.MODEL.to(ENCODERS[self.examples]),
            fields.CLASSES.to((self._classes_option(),)),
        )
        return RunRequest(draft, is_live=True)

    def command(self) -> str:
        """Return the command that starts the run of a form without problems."""
        name = ["--name", self.name] if self.name else []
        model = ["--model", ENCODERS[self.examples], "--classes", self._classes_option()]
        rounds = ["--visitors", str(int(self.visitors)), "--start-round"]
        return shlex.join(["fedbus", "run", "start", *name, *model, *rounds])

    def _described(self) -> list[tuple[str, str]]:
        """Return each class with its description, which may be empty."""
        text = self.classes.strip()
        lines = text.splitlines()
        if len(lines) == 1 and not _BEFORE_DESCRIPTION.search(text):
            lines = _COMMA.split(text)
        rows = (_BEFORE_DESCRIPTION.split(line.strip(), maxsplit=1) for line in lines if line.strip())
        return [(name.strip(" ,"), "".join(description).strip()) for name, *description in rows]

    def _classes_option(self) -> str:
        """Return the value of ``--classes``: names with commas where that loses nothing, and else JSON."""
        classes = dict(self._described())
        if any(classes.values()) or any("," in name for name in classes):
            return json.dumps(classes, ensure_ascii=False)
        return ",".join(classes)

    def _problem_of_classes(self) -> str:
        """Return what is wrong with the entered classes, or an empty text."""
        rows = self._described()
        classes = dict(rows)
        if len(classes) < len(rows):
            return "the list has a class twice; remove one of them"
        if len(classes) < 2:
            return "enter at least two classes, one on each line"
        if self.examples == "photos" and any(classes.values()):
            return "a model for photos cannot use descriptions; enter only the names"
        if all(name.isdecimal() for name in classes):
            return "name the classes with words, such as “1 star”"
        try:
            classes_in_json(json.dumps(classes), "the list")
        except ClassNamesError as error:
            return error.message
        return ""
