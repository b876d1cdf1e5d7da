"""Define the interface behind which ``RunPreparer`` prepares each kind of run.

The kinds differ in who holds the examples: the server (``server_run.py``), invited institutions (``site_run.py``), or
the visitors of a web page (``visitor_run.py``).
"""

from __future__ import annotations

from abc import ABC, abstractmethod

from fedbus.agents.runtime.run_control.resolving import PreparedRun
from fedbus.agents.tools.starting.request import RunRequest
from fedbus.agents.tools.starting.workspace import Workspace


class RunKind(ABC):
    """Prepares the requests for one kind of run."""

    def __init__(self, workspace: Workspace) -> None:
        self._workspace = workspace
        self._listener = workspace.listener

    @abstractmethod
    def prepare(self, request: RunRequest) -> PreparedRun:
        """Refuse what this kind cannot have, add its defaults, provide its model and data, and resolve the settings.

        Raises:
            FedbusError: the settings cannot work for this kind, or a file or model that they name cannot be used.
        """

    def label(self, run: PreparedRun) -> None:  # noqa: B027
        """Label the held-out examples that ``prepare`` has left without labels. Most kinds have none."""
