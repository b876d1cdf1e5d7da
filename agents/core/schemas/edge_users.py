"""Define the file with which an edge lists its users for the hub. It has references, but no examples."""

from __future__ import annotations

from pydantic import Field

from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.bus.schemas.values import ClassName, Frozen, SiteName, optional
from fedbus.data.tables.schema import Scaling, TableSchema


class EdgeUsers(Frozen):
    """Content of ``site.json``. The hub's operator needs this file to start runs with the edge's users."""

    site: SiteName = Field(description="name of the site")
    form: str = Field(max_length=100, description="type and shape of an example, which the model has to match")
    classes: tuple[ClassName, ...] = Field(
        min_length=2, max_length=10_000, description="class names, in the order of the class indices"
    )
    users: tuple[UserShard, ...] = Field(min_length=1, max_length=100_000, description="the users and their examples")
    scaling: Scaling | None = Field(
        default=None, description="mean and standard deviation by which the vectors were standardised"
    )
    table: TableSchema | None = optional(None, "schema of the table from which the vectors were made")
    examples: int = optional(0, "number of examples of all users; 0 in files of earlier versions", ge=0)
    unused: int = optional(0, "number of the site's own examples that no user has", ge=0)
