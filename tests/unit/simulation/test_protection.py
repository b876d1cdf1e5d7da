"""Simulated protected runs of the bundled model."""

import pytest

from fedbus.agents.core.schemas.events import ModelPublished, UpdateSubmitted
from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.agents.core.schemas.run_config import AsynchronousSpec
from fedbus.simulation.run import Restart
from tests.unit.simulation.test_simulate import events_of, shifted, simulated, small

NORM = 0.65


def protection(**settings):
    return ProtectionSpec(enabled=True, helpers=("own", "north"), min_users=2, **settings)


@pytest.mark.parametrize(
    "changes",
    [{}, {"fraction": 0.75, "strategy": "fedadam"}],
    ids=["all users", "a sample with a server state"],
)
def test_without_noise_the_model_is_that_of_the_plain_run(changes):
    plain = simulated(small(max_update_norm=NORM, over_norm="clip", equal_weights=True, **changes))
    norms = [update.norm for update in events_of(plain, UpdateSubmitted)]
    assert min(norms) < NORM < max(norms)
    masked = simulated(small(max_update_norm=NORM, protection=protection(noise=0), **changes), keeps_updates=True)
    assert masked.finished == plain.finished
    assert plain.finished.final_model != plain.started.base_model


def test_masks_and_restarts_change_no_bit_of_a_noisy_asynchronous_run():
    config = small(
        protection=protection(epsilon=8, force=True), asynchronous=AsynchronousSpec(buffer=2, staleness_exponent=0)
    )
    restarts = [Restart("aggregator", "seals.checked"), Restart("dispatcher", "task.assigned", 2)]
    unmasked, masked = simulated(config), simulated(config, keeps_updates=True, restarts=restarts)
    assert (masked.finished, masked.finished.rounds) == (unmasked.finished, 2)
    assert events_of(masked, UpdateSubmitted)[0].update != events_of(unmasked, UpdateSubmitted)[0].update
    assert (
        0 < events_of(masked, ModelPublished)[0].privacy.epsilon < events_of(masked, ModelPublished)[1].privacy.epsilon
    )


def test_a_training_function_reports_no_accuracy_and_no_loss():
    (first, _) = events_of(simulated(small(protection=protection(noise=0)), train=shifted), ModelPublished)
    assert (first.privacy.unclipped, first.privacy.accuracy, first.privacy.loss) == (0.5, None, None)
