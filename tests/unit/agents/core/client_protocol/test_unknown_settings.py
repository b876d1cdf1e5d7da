"""The gateway tells an old client to upgrade instead of sending it a task with unknown settings."""

import pytest

from fedbus.agents.core.client_protocol import effects
from fedbus.agents.core.client_protocol.messages import Ready
from tests.support.builders import config, run_started
from tests.unit.agents.core.client_protocol.conftest import Driver

FASTEST = config().model_copy(update={"training": config().training.model_copy(update={"corrections": "fastest"})})
NATIVE = "onnxruntime native"


@pytest.mark.parametrize("engine", [NATIVE, "onnxruntime-web 1.32 wasm, 2 threads, ViT kernels"])
def test_a_released_client_is_told_to_upgrade_for_the_fastest_corrections(engine):
    driver = Driver(run_config=FASTEST)
    connection = driver.connect(engine=engine)
    driver.effects()
    driver.send(connection, Ready())
    error = driver.only(effects.SendMessage)
    assert error.message.code == "version"
    assert "--corrections fastest" in error.message.message
    assert not connection.open


def test_a_released_client_stays_for_another_run():
    driver = Driver(run_config=FASTEST)
    driver.publish(run_started(config()).model_copy(update={"run": "other"}))
    connection = driver.connect(engine=NATIVE)
    driver.send(connection, Ready())
    assert connection.open
    assert driver.core.runs.closed_to(connection) == ["run"]


@pytest.mark.parametrize("hello", [{"engine": NATIVE, "class_sums": True}, {"engine": "of a third party"}])
def test_other_clients_get_tasks_with_the_fastest_corrections(hello):
    driver = Driver(run_config=FASTEST)
    assert driver.assign(driver.connect(**hello))
