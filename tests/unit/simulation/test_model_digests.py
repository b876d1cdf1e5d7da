"""The same settings give the same model in every version, and on every processor.

The training function replaces onnxruntime. It only adds single float32 values, which all processors round alike.
If a digest changes, the same settings no longer give the model of earlier versions.
"""

import hashlib

import numpy as np
import pytest

from fedbus.agents.core.schemas.run_config import RunConfig
from tests.unit.simulation.test_simulate import simulated, small

CLIPPED = {"max_update_norm": 0.5, "over_norm": "clip"}
HELPERS = {"helpers": ("own", "north"), "min_users": 2}


def exact_step(parameters, task):
    """Move 256 parameters. The norm of the update is about 0.14 for the first user, and doubles with each user."""
    steps = np.frombuffer(hashlib.shake_128(f"{task.user} {task.round}".encode()).digest(256), np.int8)
    parameters[:256] += steps.astype(np.float32) * np.float32(2.0 ** (int(task.user[-1]) - 13))
    return parameters


@pytest.mark.parametrize(
    ("settings", "digest"),
    [
        pytest.param({}, "3a2f0c7c546effd1", id="plain"),
        pytest.param(CLIPPED, "04415cfbe9b1d539", id="clipped"),
        pytest.param(CLIPPED | {"protection": HELPERS | {"noise": 0}}, "bf3e25db85120a05", id="masked"),
        pytest.param(
            CLIPPED | {"fraction": 0.75, "protection": HELPERS | {"noise": 0.01, "adaptive_clipping": True}},
            "c7be2ed03b2ae96d",
            id="noise and adaptive clipping",
        ),
    ],
)
def test_the_settings_give_the_pinned_model(settings, digest):
    config = RunConfig.model_validate(small().model_dump() | {"rounds": 3} | settings)
    run = simulated(config, train=exact_step, keeps_updates=True)
    assert (run.finished.rounds, run.finished.final_model.sha256[:16]) == (3, digest)
