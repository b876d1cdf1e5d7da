"""Read the dashboard's form for sites with unlabelled photos, which needs only the classes and the sites."""

from __future__ import annotations

import shlex

from pydantic import Field

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.agents.runtime.request_body import Body
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import Name
from fedbus.tools.dashboard.typed_classes import classes_option, problem_of_classes
from fedbus.tools.run_control.site_lookup import with_sites
from fedbus.tools.starting.given_classes import classes_in_text
from fedbus.tools.starting.own_classes import checked_for_labeller
from fedbus.tools.starting.request import RunRequest


class SiteForm(Body):
    """The filled-in form. ``name`` is empty for a name with the current time."""

    name: str = Field(default="", max_length=200)
    classes: str
    sites: list[Name] = Field(max_length=MAX_SITES)

    def problems(self) -> dict[str, str]:
        """Return what to correct, by the name of the field. The gateway checks ``name``, and the invitations."""
        problems = {}
        if problem := problem_of_classes(self.classes, reads_descriptions=True) or self._problem_for_teacher():
            problems["classes"] = problem
        if not self.sites:
            problems["sites"] = "choose at least one site"
        return problems

    def request(self) -> RunRequest:
        """Return the request of a form without problems."""
        draft = fields.CLASSES.to((classes_option(self.classes),))
        return RunRequest(with_sites(draft, tuple(sorted(set(self.sites)))), knows_sites=True, is_live=True)

    def command(self) -> str:
        """Return the command that starts the run of a form without problems."""
        name = ["--name", self.name] if self.name else []
        options = ["--sites", ",".join(self.sites), "--classes", classes_option(self.classes), "--start-round"]
        return shlex.join(["fedbus", "run", "start", *name, *options])

    def _problem_for_teacher(self) -> str:
        try:
            checked_for_labeller(classes_in_text(classes_option(self.classes)))
        except FedbusError as error:
            return error.with_hint
        return ""
