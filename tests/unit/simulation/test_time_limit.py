"""Simulated devices stop training at the run's time limit, and their updates count."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.events import UpdateSubmitted
from fedbus.replays.replay import replay_run
from fedbus.simulation.fleets.drawn import FleetSpec, SimulatedFleet
from fedbus.simulation.simulate import SimulationOptions, simulate
from tests.support.builders import config as run_config
from tests.support.small_data import sources
from tests.support.verified import problems_of


@pytest.mark.parametrize(
    ("limit_s", "together", "trained"), [(None, False, 10), (1.0, False, 4), (1.0, True, 4), (0.01, False, 2)]
)
def test_a_slow_device_uploads_the_steps_that_it_has_trained(
    limit_s: float | None, together: bool, trained: int
) -> None:
    base = run_config(rounds=1, users=2)
    training = base.training.model_copy(
        update={"time_limit_s": limit_s, "select": "all", "batch_size": 2, "augmentations": 0, "epochs": 2}
    )
    config = base.model_copy(update={"training": training, "images_per_user": 5})
    # To predict 5 images takes 0.33 s. Then the device has time for 3.3 images, so it ends its second batch.
    fleet = SimulatedFleet(FleetSpec(examples_per_s=5, spread=0, dropout=0, download_bytes_s=1e12), seed=0)
    options = SimulationOptions(workers=1, devices=fleet, keeps_updates=True, together=together)
    run = simulate("limited", config, sources(), options)
    events = [stored.event.data for stored in run.bus.log]
    updates = [data for data in events if isinstance(data, UpdateSubmitted)]
    assert [data.metrics.trained_images for data in updates] == [trained] * 2
    assert problems_of(run.bus.log, run.bus.objects.contents) == []
    replayed = replay_run(list(run.bus.log), run.bus.objects.contents)
    assert replayed.differences == []
    assert run.finished.final_model is not None
    assert replayed.final_model == run.finished.final_model.sha256
