"""Federated learning on an event bus. Programs can rely on the names in ``__all__``; other Python modules may change.

Run a complete fedbus in a program, or ``connect`` to a running one::

    import asyncio
    import fedbus

    async def main():
        async with fedbus.local() as bus:
            run = await bus.start(users=10, rounds=3)
            await run.wait()
            print(run.table("rounds"))

    asyncio.run(main())

To train on your own data, prepare them first::

    data = fedbus.prepare("heart.csv", label="target")
    run = await bus.start(data=data, rounds=5)

``simulate`` runs the same without a broker or clients, in this process::

    run = fedbus.simulate(users=100, rounds=10)

``sweep`` simulates a grid of settings and seeds. ``compare`` measures the difference between two methods::

    print(fedbus.compare("fedavg", "fedadam", rounds=5, seeds=10).verdict)

``load_recording`` opens a recorded run, which has the same view and tables as a running one. ``replay`` repeats the
decisions of every agent in a recorded run and compares them with the recorded ones, without a broker or a browser::

    assert fedbus.replay("runs/shop/recording.jsonl.gz").differences == []

``Notifier``, ``Labeller`` and ``Evaluator`` turn a function into an agent of your own::

    fedbus.Notifier("log", print, on=[fedbus.events.RunFinished]).run()

``Model`` describes the inputs of a torch module as ``Images``, ``Vectors`` or ``Text``, so that
``fedbus artifacts build --model FILE.py:function`` can prepare it for training. ``fedbus.strategies`` has the classes
for writing a strategy, ``fedbus.events`` the classes of events, ``fedbus.settings`` the types of settings, and
``fedbus.testing`` a kit for your tests.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from fedbus.bus.process.usage_reports import turn_off_usage_reports

turn_off_usage_reports()

if TYPE_CHECKING:
    from fedbus import events, settings, strategies, testing
    from fedbus.agents.core.schemas.obstacles import Obstacle
    from fedbus.agents.core.schemas.run_config import RunConfig
    from fedbus.api.datasets import Dataset, SuggestedModel, prepare
    from fedbus.api.experiments import Comparison, CrossValidation, Sweep, compare, cross_validate, sweep
    from fedbus.api.recordings import Recording, load_recording, replay
    from fedbus.api.results import Event, Report
    from fedbus.api.run_failure import RunFailedError
    from fedbus.api.run_settings import ProtectionWarning
    from fedbus.api.session import Fedbus, Run, connect, local
    from fedbus.api.simulated_run import Simulation
    from fedbus.api.simulation import simulate
    from fedbus.artifacts.sources.declared_model import Images, Model, Text, Vectors
    from fedbus.bus.errors import FedbusError
    from fedbus.own_agents.evaluating import Evaluator, Predictions, RoundModel
    from fedbus.own_agents.labelling import Labeller, UserExamples
    from fedbus.own_agents.notifying import Notifier
    from fedbus.own_code.child.task import UserTask
    from fedbus.replays.outcome import Difference, Replay

    __version__: str

__all__ = [
    "Comparison",
    "CrossValidation",
    "Dataset",
    "Difference",
    "Evaluator",
    "Event",
    "Fedbus",
    "FedbusError",
    "Images",
    "Labeller",
    "Model",
    "Notifier",
    "Obstacle",
    "Predictions",
    "ProtectionWarning",
    "Recording",
    "Replay",
    "Report",
    "RoundModel",
    "Run",
    "RunConfig",
    "RunFailedError",
    "Simulation",
    "SuggestedModel",
    "Sweep",
    "Text",
    "UserExamples",
    "UserTask",
    "Vectors",
    "__version__",
    "compare",
    "connect",
    "cross_validate",
    "events",
    "load_recording",
    "local",
    "prepare",
    "replay",
    "settings",
    "simulate",
    "strategies",
    "sweep",
    "testing",
]

_MODULES = {
    "fedbus.replays.outcome": ("Difference", "Replay"),
    "fedbus.agents.core.schemas.obstacles": ("Obstacle",),
    "fedbus.agents.core.schemas.run_config": ("RunConfig",),
    "fedbus.own_code.child.task": ("UserTask",),
    "fedbus.artifacts.sources.declared_model": ("Images", "Model", "Text", "Vectors"),
    "fedbus.bus.errors": ("FedbusError",),
    "fedbus.api.datasets": ("Dataset", "SuggestedModel", "prepare"),
    "fedbus.api.experiments": ("Comparison", "CrossValidation", "Sweep", "compare", "cross_validate", "sweep"),
    "fedbus.own_agents.evaluating": ("Evaluator", "Predictions", "RoundModel"),
    "fedbus.own_agents.labelling": ("Labeller", "UserExamples"),
    "fedbus.own_agents.notifying": ("Notifier",),
    "fedbus.api.run_settings": ("ProtectionWarning",),
    "fedbus.api.session": ("Fedbus", "Run", "connect", "local"),
    "fedbus.api.simulation": ("simulate",),
    "fedbus.api.simulated_run": ("Simulation",),
    "fedbus.api.run_failure": ("RunFailedError",),
    "fedbus.api.recordings": ("Recording", "load_recording", "replay"),
    "fedbus.api.results": ("Event", "Report"),
}
"""The public names by the module that defines them. A new one also belongs in ``__all__`` and in the imports above."""
_AT_SITES = ("FedbusError", "RunConfig", "UserTask", "__version__", "events", "strategies")
"""The names that also work where only sites and helpers run."""

if not TYPE_CHECKING:
    # Import a module when a program uses it: building a model needs no broker, and loading a recording needs no torch.
    def __getattr__(name: str) -> object:
        if name in __all__ and name not in _AT_SITES:
            from fedbus.bus.process.server_features import require_server_features

            require_server_features(f"fedbus.{name}")
        if name == "__version__":
            from fedbus.bus.process.installation import installed_version

            value = installed_version()
        elif name in ("events", "settings", "strategies", "testing"):
            value = import_module(f"fedbus.{name}")
        else:
            module = next((module for module, names in _MODULES.items() if name in names), None)
            if module is None:
                raise AttributeError(f"module 'fedbus' has no attribute {name!r}")
            value = getattr(import_module(module), name)
        globals()[name] = value
        return value

    def __dir__() -> list[str]:
        return __all__
