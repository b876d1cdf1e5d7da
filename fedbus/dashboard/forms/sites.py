"""Read the dashboard's form for sites with unlabelled photos, which needs only the classes and the sites."""

from __future__ import annotations

import shlex
from typing import Annotated

from pydantic import Field, StringConstraints

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.agents.runtime.request_body import Body
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import Name, SiteName
from fedbus.coordinator.site_lookup import with_sites
from fedbus.dashboard.forms.typed_classes import classes_option, problem_of_classes
from fedbus.preparing.own_classes import checked_for_labeller
from fedbus.requests.given_classes import classes_in_text
from fedbus.requests.request import RunRequest

GatewayUrl = Annotated[str, StringConstraints(max_length=300, pattern=r"^https?://[\w.:\[\]/%~-]+$")]
"""The URL at which the administrator sees the dashboard. It becomes part of links and of shell commands."""
MAX_ASKER = 40
"""Characters of the coordinator's name. With a token's ID, it must fit into ``MAX_PERSON``."""


class SiteForm(Body):
    """The filled-in form.

    Attributes:
        name: empty for a name with the current time.
        sites: those that are invited already.
        owners: the names of further sites, which the start invites. Their links begin with ``address``.
        by: the name under which the owners know the coordinator.
    """

    name: str = Field(default="", max_length=200)
    classes: str
    sites: list[Name] = Field(max_length=MAX_SITES)
    owners: list[SiteName] = Field(default_factory=list, max_length=MAX_SITES)
    address: GatewayUrl | None = None
    by: str = Field(default="", max_length=200)

    def problems(self) -> dict[str, str]:
        """Return what to correct, by the name of the field. The gateway checks ``name``, and the invitations."""
        problems = {}
        if problem := problem_of_classes(self.classes, reads_descriptions=True) or self._problem_for_teacher():
            problems["classes"] = problem
        if not (self.sites or self.owners):
            problems["owners"] = "name at least one owner"
        if self.owners and self.address is None:
            problems["address"] = "give the address with which the owners' links begin"
        if len(self.by) > MAX_ASKER or not self.by.isprintable():
            problems["by"] = f"enter the name that the owners know you by, in at most {MAX_ASKER} characters"
        return problems

    def request(self) -> RunRequest:
        """Return the request of a form without problems."""
        draft = fields.CLASSES.to((classes_option(self.classes),))
        return RunRequest(with_sites(draft, tuple(sorted({*self.sites, *self.owners}))), knows_sites=True, is_live=True)

    def starter(self, grant: Grant) -> str:
        """Return who asks the owners. Anybody can type a name, so the audit trail also needs a stored token's ID."""
        name = self.by.strip()
        if not name:
            return grant.person
        return f"{name} (token {grant.token_id})" if grant.token_id else name

    def command(self) -> str:
        """Return the commands that invite the owners and start the run of a form without problems."""
        name = ["--name", self.name] if self.name else []
        sites = ",".join([*self.sites, *self.owners])
        options = ["--sites", sites, "--classes", classes_option(self.classes), "--start-round"]
        start = shlex.join(["fedbus", "run", "start", *name, *options])
        invite = shlex.join(["fedbus", "site", "invite", *self.owners, "--photos"])
        return f"{invite} &&\n{start}" if self.owners else start

    def _problem_for_teacher(self) -> str:
        try:
            checked_for_labeller(classes_in_text(classes_option(self.classes)))
        except FedbusError as error:
            return error.with_hint
        return ""
