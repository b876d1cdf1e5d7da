"""Train the central baseline of a run: the same model, on the examples of all its users in one place.

The baseline is a simulation with one user. This user has exactly the examples that the run's users train on, with the
same labels, also the wrong ones. It takes ``epochs`` passes over them in each round, so it trains as much as the run
does if every user takes part in every round.

It trains on all examples in batches, also if the run's users train only on misclassified images. A single learner that
saw only its mistakes for a whole round would forget everything else.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from fedbus.agents.core.schemas.events import ModelPublished, RoundPlanned
from fedbus.agents.core.schemas.results import Simulated
from fedbus.agents.core.schemas.run_config import DEFAULT_BATCH_SIZE, RunConfig, Steps
from fedbus.agents.core.schemas.run_dataset import CENTRAL, RunDataset, UserShard
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER
from fedbus.data.user_dataset import MEDIA_TYPE
from fedbus.experiments.experiment_run import ExperimentRun, with_digest
from fedbus.requests.parsing import RunFileError
from fedbus.requests.sources import objects_of
from fedbus.simulation.arrivals import InOrder
from fedbus.simulation.copied_sources import CopiedSources
from fedbus.simulation.learners.labelled_rows import grouped_rows, pooled_examples
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, simulate, start_and_label

_FEDERATED_SETTINGS: dict[str, Any] = {
    **dict.fromkeys(("fraction", "quorum", "asynchronous", "strategy", "strategy_settings", "equal_weights"), True),
    **dict.fromkeys(("max_update_norm", "over_norm", "clip_to_median", "attack", "protection"), True),
    **dict.fromkeys(("outlier_factor", "earlier_norm"), True),
    "training": {"proximal", "personal", "ditto", "encoding", "time_limit_s", "stragglers"},
}
"""Settings that only federated training has, in the form of pydantic's ``exclude``. A baseline has their defaults."""


def central_run(run: ExperimentRun, label: str = CENTRAL) -> ExperimentRun:
    """Return the baseline of a run.

    Runs that differ only in federated settings get baselines with the same digest, so one simulation serves them all.
    """
    if not run.sources.datasets:
        raise RunFileError(
            "a central baseline pools the examples, which only the code's load reads", hint="omit central"
        )
    settings = run.config.model_dump(exclude=_FEDERATED_SETTINGS)
    steps = Steps(select="all", batch_size=run.config.steps.batch_size or DEFAULT_BATCH_SIZE, augmentations=0)
    settings["training"] |= steps._asdict()
    config = RunConfig.model_validate(settings)
    # ``together`` has no meaning for a single user.
    speed = run.speed._replace(together=False)
    # Empty ``devices`` switch off the simulation of slow and failing devices.
    return with_digest(replace(run, label=label, config=config, devices="", speed=speed, is_central=True))


def simulate_central(
    name: str, run: ExperimentRun, options: SimulationOptions
) -> tuple[SimulatedBus, Sequence[Stored]]:
    """Simulate a baseline, and return the simulation with the events from which to measure each user's accuracy.

    These events have the users of the federated run and the models of the baseline.
    """
    # 1. Start the federated run on a bus in memory, only to divide and label its examples.
    objects = MemoryObjects()
    bus = MemoryBus(EventLog(InOrder().clock), objects)
    started = run_to_end(start_and_label(bus, name, run.config, run.sources, Simulated(), options.labels))
    events = list(bus.log)
    pooled = pooled_examples(started, events, objects)
    options = replace(options, grouped=grouped_rows(started, events, objects))
    # 2. Describe a run with one user. Its shard is empty, because the option ``pooled`` has the examples.
    one_user = {
        "users": (UserShard(user=CENTRAL, shard=objects.add(b"", MEDIA_TYPE)),),
        # The stored true labels belong to the original users.
        "truth": None,
        "partition": CENTRAL,
    }
    dataset = RunDataset.model_validate_json(objects.read(started.dataset)).model_copy(update=one_user)
    stored = objects.add(dataset.model_dump_json().encode(), JSON_TYPE)
    changes = {
        "users": 1,
        # ``pooled`` already lacks the held-back examples.
        "held_back": 0.0,
        # The one user can have more examples than ``images_per_user`` allows as a weight, so give it the weight 1. A
        # fit does not take this setting.
        "equal_weights": not run.config.fit,
        "images_per_user": min(len(pooled.examples), MAX_EXAMPLES_PER_USER),
    }
    config = run.config.model_copy(update=changes)
    # 3. Simulate that run.
    sources = objects_of(started.model_copy(update={"dataset": stored}))
    copies = CopiedSources(objects, run.sources.artifacts, run.sources.code)
    # ``predictions=False`` skips predicting the examples before training, since all of them are trained on.
    simulated = simulate(name, config, sources, replace(options, pooled=pooled, predictions=False), copies)
    models = [entry for entry in simulated.bus.log if isinstance(entry.event.data, RoundPlanned | ModelPublished)]
    return simulated, [*events, *models]
