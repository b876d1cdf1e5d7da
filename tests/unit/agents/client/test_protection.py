"""A native client reads its demands strictly, and reveals nothing about the examples of a protected task."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.client.settings import REFUSED_RUN, read_demands
from fedbus.agents.client.trainer import Progress, SyntheticTrainer
from fedbus.agents.core.learning.task import TaskInputError, TaskProgress
from fedbus.agents.core.privacy.client_uploads import ProtectedTaskError, TaskUpload
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.settings import SettingsError
from fedbus.bus.process.tasks import background
from fedbus.cli.server import client as command
from tests.conftest import wait_for
from tests.vectors.protection import protection_cases

KEY = "k" * 43


def test_options_replace_variables_and_child_processes_get_the_result(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FEDBUS_HELPERS", f"north:{KEY}, south:{KEY}")
    monkeypatch.setenv("FEDBUS_MIN_USERS", "5")
    demands = read_demands(min_users=20, min_noise=0.5, helpers=None)
    assert (demands.pins, demands.min_users) == ({"north": KEY, "south": KEY}, 20)
    for name, value in demands.environment().items():
        monkeypatch.setenv(name, value)
    assert read_demands() == demands


@pytest.mark.parametrize(
    ("variables", "options", "words"),
    [
        ({"FEDBUS_REQUIRE_PROTECTON": "1"}, {}, "FEDBUS_REQUIRE_PROTECTON is not a setting"),
        ({"FEDBUS_HELPER": f"north:{KEY}"}, {}, "FEDBUS_HELPER is not a setting"),
        ({"FEDBUS_HELPERS": "north"}, {}, "FEDBUS_HELPERS: 'north' is not NAME:KEY"),
        ({"FEDBUS_REQUIRE_PROTECTION": "ture"}, {}, "FEDBUS_REQUIRE_PROTECTION: "),
        ({}, {"helpers": [f"north:{KEY[1:]}"]}, "--helper: 'north:k"),
        ({}, {"helpers": [f"north:{KEY}"] * 2}, "--helper: a helper is named twice"),
        ({}, {"min_noise": float("nan")}, "--min-noise: "),
        ({}, {"max_epsilon": 0}, "--max-epsilon: "),
        ({}, {"min_users": -1}, "--min-users: "),
    ],
)
def test_a_mistyped_demand_is_refused(
    variables: dict[str, str], options: dict[str, Any], words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    with pytest.raises(SettingsError, match=f"^{re.escape(words)}"):
        read_demands(**options)


async def test_the_command_prints_each_refusal_of_its_clients_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    printed, logs = list[str](), [tmp_path / name for name in ("missing", "text", "json")]
    monkeypatch.setattr(command, "CHECK_S", 0.01)
    monkeypatch.setattr(command.errors, "print", lambda line, **_: printed.append(line))
    first, second = (f"{REFUSED_RUN} {run}: no masks" for run in "ab")
    logs[1].write_text(f"joined\nWARNING: {first}\n")
    logs[2].write_text(f'{{"message": "{first}"}}\n{{"message": "{second}"}}\n')
    async with background(command._print_refusals(logs)):
        await wait_for(lambda: second in printed)
    assert printed == [first, second]


class FailingTrainer(SyntheticTrainer):
    async def _train(self, task: TaskAssigned, round_: object, progress: Progress, began: float) -> TaskUpload:
        progress(TaskProgress("train", 4, 1, 7, 2.5))
        raise TaskInputError("a secret about the examples")


async def test_progress_and_failures_of_a_protected_task_have_no_details(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    case = next(case for case in protection_cases()["tasks"] if case["name"] == "a protected run without demands")
    objects, reports = ClientObjects(Address("http://127.0.0.1:1"), tmp_path), list[TaskProgress]()
    objects.keep(case["spec"].encode())
    with pytest.raises(ProtectedTaskError) as raised:
        await FailingTrainer(objects).run(TaskAssigned.model_validate(case["task"]), reports.append)
    await objects.close()
    assert reports == [TaskProgress("train", 0)]
    assert ("secret" in raised.value.message, "secret" in caplog.text) == (False, True)
