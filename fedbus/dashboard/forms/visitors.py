"""Read the dashboard's short form "Learn from visitors", which requests a run with class sums."""

from __future__ import annotations

import shlex
from typing import Literal

from pydantic import Field

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.visitors import MAX_PLACES
from fedbus.agents.runtime.request_body import Body
from fedbus.dashboard.forms.typed_classes import classes_option, problem_of_classes
from fedbus.requests.request import RunRequest

Examples = Literal["texts", "multilingual", "photos"]
ENCODERS: dict[Examples, str] = {
    "texts": "sentence-transformers/all-MiniLM-L6-v2",
    "multilingual": "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2",
    "photos": "facebook/dinov2-small",
}
"""The encoder for each kind of example. The list is fixed, since a free name could be a path on the gateway's disk."""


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
        if problem := problem_of_classes(self.classes, reads_descriptions=self.examples != "photos"):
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
            fields.CLASSES.to((classes_option(self.classes),)),
        )
        return RunRequest(draft, is_live=True)

    def command(self) -> str:
        """Return the command that starts the run of a form without problems."""
        name = ["--name", self.name] if self.name else []
        model = ["--model", ENCODERS[self.examples], "--classes", classes_option(self.classes)]
        rounds = ["--visitors", str(int(self.visitors)), "--start-round"]
        return shlex.join(["fedbus", "run", "start", *name, *model, *rounds])
