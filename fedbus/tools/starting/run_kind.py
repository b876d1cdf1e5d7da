"""Define the interface behind which ``RunPreparer`` prepares each kind of run."""

from __future__ import annotations

from abc import ABC, abstractmethod

from fedbus.tools.run_control.resolving import PreparedRun
from fedbus.tools.starting.request import RunRequest
from fedbus.tools.starting.workspace import Workspace


class RunKind(ABC):
    """Prepares the requests for one kind of run.

    ``RunPreparer.prepare`` calls ``prepare`` and then ``label``.
    """

    def __init__(self, workspace: Workspace) -> None:
        self._workspace = workspace
        self._listener = workspace.listener

    @abstractmethod
    def prepare(self, request: RunRequest) -> PreparedRun:
        """Return the run with its complete, validated config, and the folders of its model and data.

        An implementation refuses settings that do not apply to its kind, adds its defaults, and builds missing files.

        Raises:
            FedbusError: the settings cannot work for this kind, or a file or model that they name cannot be used.
        """

    def label(self, run: PreparedRun) -> None:  # noqa: B027
        """Label the evaluation examples that ``prepare`` has left without labels. Only data on the server have any.

        This is a separate step because it can take minutes, and commands first print what the run will do.
        """
