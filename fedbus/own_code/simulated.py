"""Hold the user's own code (``--code``) of a simulation.

The simulation's worker processes each get a copy. A copy starts one child process when it is first needed, which then
runs the code for all simulated users of that worker.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.machine import ONE_THREAD
from fedbus.artifacts.code_manifest import CodeManifest
from fedbus.own_code.child.messages import RunFacts, Seeds
from fedbus.own_code.model import write_model
from fedbus.own_code.process import CodeProcess
from fedbus.own_code.source import Source


@dataclass(frozen=True)
class OwnCode:
    """The code of ``--code``, with its interpreter and the file of its first model.

    Attributes:
        data: the file or folder of each user, if the code reads the data.
        unseen: the users in ``data`` who do not train. If there are any, only they evaluate.
    """

    source: Source
    python: Path | None = None
    initial: Path | None = None
    data: Mapping[str, Path] = field(default_factory=dict, hash=False)
    unseen: tuple[str, ...] = ()
    _running: list[CodeProcess] = field(default_factory=list, init=False, compare=False)
    """At most one process. It is in a list because the dataclass is frozen."""

    def __getstate__(self) -> dict[str, Any]:
        """Leave out the process, so that a copy starts its own."""
        return vars(self) | {"_running": []}

    def process(self, config: RunConfig) -> CodeProcess:
        """Return a living process that has imported the code, and start one if necessary.

        It computes with one thread, so that results do not depend on the machine's number of cores.
        """
        if not (self._running and self._running[0].is_alive):
            self.close()
            process = CodeProcess(self.source, self.python, ONE_THREAD)
            self._running.append(process)
            process.import_code(RunFacts(sites=sorted(self.data), params=config.params), Seeds(config.seed))
        return self._running[0]

    def write_initial(self, config: RunConfig, folder: Path) -> CodeManifest:
        """Write the artifacts of the run's first model, which can depend on its seed and its ``params``."""
        return write_model(self.source, folder, self.initial, config.seed, lambda: self.process(config))

    def close(self) -> None:
        """End the process."""
        while self._running:
            self._running.pop().close()
