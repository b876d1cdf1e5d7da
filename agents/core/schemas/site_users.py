"""Description of an edge site's users, with references to their examples, which stay at the site.

An edge site is a location with its own data that takes part in the runs of the main fedbus, the hub.
"""

from __future__ import annotations

from typing import Annotated

from pydantic import Field, StringConstraints

from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.bus.schemas.values import ClassName, Frozen
from fedbus.data.standardisation import Scaling
from fedbus.data.tables.schema import TableSchema

SiteName = Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9][A-Za-z0-9_-]{0,39}$")]
"""At most 40 characters, because it is part of the names of users and of broker consumers, whose length is limited."""


class SiteUsers(Frozen):
    """Content of ``site.json``. The hub's operator needs this file to start runs with the site's users."""

    site: SiteName = Field(description="name of the site")
    form: str = Field(max_length=100, description="type and shape of an example, which the model has to match")
    classes: tuple[ClassName, ...] = Field(
        min_length=2, max_length=10_000, description="class names, in the order of the class indices"
    )
    users: tuple[UserShard, ...] = Field(min_length=1, max_length=100_000, description="the users and their examples")
    scaling: Scaling | None = Field(
        default=None, description="mean and standard deviation by which the vectors were standardised"
    )
    table: TableSchema | None = Field(
        default=None,
        description="schema of the table from which the vectors were made",
        exclude_if=lambda table: table is None,
    )
