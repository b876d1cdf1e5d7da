"""The messages between a researcher's commands and the gateway.

A researcher has no access to the broker, and so sends a ``Study`` to the gateway, which stores its objects and starts
the run.
"""

from __future__ import annotations

from pydantic import Field

from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.schemas.values import Frozen, Name, Ref, optional

MAX_FILES = 32
"""Most files of a model. Training artifacts have about ten."""


class Study(Frozen):
    """The first line of ``POST /research/runs``. The bytes of its ``objects`` follow, in their order."""

    run: Name
    config: RunConfig
    dataset: Ref
    artifacts: Ref
    base_model: Ref
    files: tuple[Ref, ...] = Field(max_length=MAX_FILES, description="the files that the artifacts list")
    teacher: Ref | None = optional(None, "the teacher that the dataset names, if sites label their own photos")

    @property
    def objects(self) -> list[Ref]:
        """All objects of the new run, each once."""
        refs = (self.dataset, self.artifacts, self.base_model, *self.files, self.teacher)
        return list(dict.fromkeys(filter(None, refs)))


class OwnRuns(Frozen):
    """The response to ``GET /research/runs``."""

    runs: tuple[Name, ...]


class InvitedSites(Frozen):
    """The response to ``GET /research/sites``."""

    sites: tuple[SiteState, ...]
