"""The gateway recognises clients that cannot do its tasks, and no others."""

from __future__ import annotations

import json

import pytest

from fedbus.agents.core.client_protocol.frames import parse_client_message
from fedbus.agents.core.client_protocol.messages import Assignment, ErrorMessage, Hello, Ready
from fedbus.agents.core.client_protocol.outdated_clients import why_outdated
from fedbus.agents.core.client_protocol.runs import needs_new_clients
from fedbus.agents.core.schemas.events import RunFinished
from fedbus.agents.core.schemas.run_config import RunConfig, StragglerSpec
from tests.support.builders import assigned, config, planned, run_started
from tests.unit.agents.core.client_protocol.conftest import Driver

BROWSER, NATIVE = "onnxruntime-web 1.19.2 wasm, 2 threads", "onnxruntime-training native"


def hello(engine: str, **more: object) -> Hello:
    """Parse a hello, so that fields that the client omitted stay unset."""
    fields = {"type": "hello", "protocol": 1, "token": "", "client": "one", "engine": engine, "resume": [], **more}
    message = parse_client_message(json.dumps(fields))
    assert isinstance(message, Hello)
    return message


@pytest.mark.parametrize(
    ("engine", "what_to_do"),
    [
        (BROWSER, "reload the page"),
        ("onnxruntime-web  wasm, 1 thread", "reload the page"),
        (NATIVE, "install the gateway's version of fedbus"),
        ("synthetic native", "install the gateway's version of fedbus"),
    ],
)
def test_an_outdated_client_is_told_what_to_do(engine: str, what_to_do: str) -> None:
    assert (why_outdated(hello(engine)) or "").endswith(what_to_do)


@pytest.mark.parametrize("engine", [BROWSER, NATIVE, "synthetic native"])
@pytest.mark.parametrize("speed", [None, 20.5])
def test_a_current_client_with_the_same_engine_is_not_outdated(engine: str, speed: float | None) -> None:
    assert why_outdated(hello(engine, speed=speed)) is None


def test_a_third_party_client_may_omit_its_speed() -> None:
    assert why_outdated(hello("my-engine/1.0")) is None


FEDPROX = config().model_copy(update={"training": config().training.model_copy(update={"proximal": 0.1})})
STRAGGLERS = config().model_copy(
    update={"training": config().training.model_copy(update={"stragglers": StragglerSpec(fraction=0.5)})}
)


@pytest.mark.parametrize("run_config", [FEDPROX, STRAGGLERS, config().model_copy(update={"strategy": "scaffold"})])
def test_runs_with_a_method_need_new_clients(run_config: RunConfig) -> None:
    assert needs_new_clients(run_config)
    assert not needs_new_clients(config())


@pytest.mark.parametrize(
    ("engine", "what_to_do"),
    [(BROWSER, "reload the page"), ("onnxruntime native", "install the gateway's version of fedbus")],
)
def test_a_client_that_does_not_know_the_method_of_a_run_leaves_its_tasks_to_others(
    driver: Driver, engine: str, what_to_do: str
) -> None:
    old, new = driver.connect("old", engine=engine), driver.connect("new", engine="my-engine/1.0")
    driver.publish(run_started(FEDPROX).model_copy(update={"run": "prox"}))
    driver.publish(planned(1, 1).model_copy(update={"run": "prox"}))
    driver.tasks = [driver.publish(assigned("u0").model_copy(update={"run": "prox"}))]
    for client in (old, new):
        driver.send(client, Ready())
    driver.messages()
    driver.deliver(0)
    refused, assignment = driver.messages()
    assert isinstance(refused, ErrorMessage)
    assert (refused.code, refused.message[-len(what_to_do) :]) == ("version", what_to_do)
    assert isinstance(assignment, Assignment)
    assert (old.open, new.open, driver.core.presence.outdated) == (False, True, {"old"})
    # It cannot return before the run is over.
    assert not driver.connect("old", engine=engine).open
    driver.publish(RunFinished(run="prox", status="cancelled", rounds=0))
    assert driver.connect("old", engine=engine).open
