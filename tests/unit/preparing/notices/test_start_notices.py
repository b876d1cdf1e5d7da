"""Before a protected run starts, its operator reads what it promises, and hopeless runs are refused."""

from __future__ import annotations

import math
import re
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

import fedbus
from fedbus.agents.core.privacy.accounting import noise_share, terms_of
from fedbus.agents.core.privacy.masks import MAX_PARAMETERS
from fedbus.agents.core.rounds.protected_settings import ProtectionConflictError
from fedbus.agents.core.rounds.protection_notices import (
    MAX_NOISE_SHARE,
    NoiseTooStrongError,
    check_protected_start,
    protection_notices,
)
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.cli.main import app
from fedbus.dashboard.forms.new_run import as_command, read_form
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.inheritance import merge_settings
from fedbus.requests.parsing import RunFileError
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import resolve_and_check
from fedbus.requests.run_toml import settings_toml
from fedbus.testing import simulate
from tests.support.builders import run_started
from tests.support.resolving import resolve_settings
from tests.support.run_options import run_in_file

PARAMETERS = 8_842
"""Trainable parameters of the bundled model."""


def config(users: int = 1_000, rounds: int = 10, **protection: Any) -> RunConfig:
    settings = {"users": users, "rounds": rounds, "training": {"train_on": "all"}, "protection": protection}
    return resolve_settings(settings, Path()).config


def warnings_of(run: RunConfig, earlier: RunConfig | None = None) -> str:
    notices = protection_notices(run, is_simulated=True, earlier=earlier)
    return "\n".join(notice.text for notice in notices if notice.is_warning)


@pytest.mark.parametrize("rounds", [1, 10, 200])
def test_protection_alone_is_not_weak_and_is_refused_if_the_run_cannot_learn(rounds: int) -> None:
    run = config(100, rounds, enabled=True)
    assert 7.9 < terms_of(run).epsilon <= 8
    assert warnings_of(run) == ""
    with pytest.raises(NoiseTooStrongError) as refusal:
        check_protected_start(config(10, rounds, enabled=True), PARAMETERS)
    assert "29 users" in refusal.value.hint


def test_a_stored_run_without_a_budget_keeps_its_noise_when_it_is_continued() -> None:
    stored = config(enabled=True).model_copy(update={"protection": ProtectionSpec(enabled=True)})
    continued = resolve_and_check(Draft(), earlier=stored).config
    assert terms_of(continued) == terms_of(stored)
    assert terms_of(stored).noise == 0.5


def test_a_sound_run_gets_its_terms_and_no_warning() -> None:
    notices = protection_notices(config(epsilon=8, helpers=["own", "north"]), is_simulated=False)
    text = "\n".join(notice.text for notice in notices)
    assert not any(notice.is_warning for notice in notices)
    for part in ("norm 0.3,", "helpers own, north", "at most 10 rounds", "δ = 1e-05", "somebody else runs north"):
        assert part in text


def test_a_live_run_is_warned_of_its_own_helper() -> None:
    run = resolve_settings({"protection": {"epsilon": 8}}, Path()).config
    live, simulated = (str(protection_notices(run, is_simulated=flag)) for flag in (False, True))
    for part in ("The operator can unmask them", "hostile client"):
        assert part in live
        assert part not in simulated
    assert "Simulated privacy, no protection" in simulated


def test_only_users_who_keep_their_examples_are_warned_of_times() -> None:
    run = resolve_settings({"protection": {"epsilon": 8}}, Path()).config
    assert run.steps.select == "mismatched"
    assert "time of a task" not in str(protection_notices(run, is_simulated=False))
    at_sites = run.model_copy(update={"sites": ("bern", "lyon")})
    assert "time of a task" in str(protection_notices(at_sites, is_simulated=False))


@pytest.mark.parametrize(
    ("protection", "earlier", "warning"),
    [
        ({"noise": 0}, None, "Without differential privacy"),
        ({"noise": 0.5}, None, "too weak for a formal promise"),
        ({"epsilon": 9.5, "delta": 0.0005}, None, "Clients judge ε at δ = 1e-05. There it is 11."),
        ({"epsilon": 8, "noise": 1.1}, None, "stop after round 3 of 10"),
        ({"epsilon": 8}, {"epsilon": 8}, "the two have ε = 12.25"),
        ({"epsilon": 8}, {"noise": 0}, "does not cover what the earlier run"),
    ],
)
def test_each_weakness_has_one_warning(protection: Any, earlier: Any, warning: str) -> None:
    (line,) = warnings_of(config(**protection), earlier=earlier and config(**earlier)).splitlines()
    assert warning in line


@pytest.mark.parametrize(
    ("protection", "reason"),
    [
        ({"epsilon": 8, "delta": 0.001}, "protection.delta=1e-04"),
        ({"epsilon": 0.9, "adaptive_clipping": True, "rounds": 100}, "needs 1683 users"),
    ],
)
def test_a_void_promise_and_clipping_that_cannot_adapt_are_refused(protection: Any, reason: str) -> None:
    with pytest.raises(ProtectionConflictError) as refusal:
        check_protected_start(config(**protection), 10)
    assert reason in refusal.value.with_hint


@pytest.mark.parametrize(("users", "delta"), [(99_999, 1e-5), (100_000, 1e-6)])
def test_the_default_delta_stays_below_one_over_the_users(users: int, delta: float) -> None:
    run = config(users, enabled=True)
    check_protected_start(run, PARAMETERS)
    assert terms_of(run).delta == pytest.approx(delta)


def test_an_asynchronous_run_needs_no_further_setting() -> None:
    settings = {"protection": True, "asynchronous": {"buffer": 50}, "sources": {"data": DEFAULT_USERS_DATA}}
    run = RunPreparer().prepare(RunRequest.from_settings(settings)).config
    assert run.asynchronous is not None
    assert run.asynchronous.staleness_exponent == 0


def test_the_announced_last_round_is_the_last_one() -> None:
    protection = {"min_users": 2, "max_participations": 2, "force": True}
    settings: dict[str, Any] = {"users": 7, "fraction": 0.5, "rounds": 9, "protection": protection}
    run = simulate(train=lambda parameters, task: parameters, evaluated=10, **settings)
    assert f"stop after round {len(run.find('model.published'))} of 9" in warnings_of(
        resolve_settings(settings, Path()).config
    )


def test_thirty_users_have_no_useful_promise_with_two_helpers() -> None:
    with pytest.raises(NoiseTooStrongError, match="with 30 users there is often no useful promise"):
        check_protected_start(config(30, epsilon=8, helpers=["own", "north"]), PARAMETERS)


def test_each_remedy_lets_the_run_start() -> None:
    with pytest.raises(NoiseTooStrongError) as refusal:
        check_protected_start(config(100, epsilon=1), PARAMETERS)
    found = re.search(r"use (\d+) users, or `protection.epsilon=(\d+)`, or a model with ([\d,]+)", refusal.value.hint)
    assert found
    users, epsilon, parameters = (int(number.replace(",", "")) for number in found.groups())
    check_protected_start(config(users, epsilon=1), PARAMETERS)
    check_protected_start(config(100, epsilon=epsilon), PARAMETERS)
    check_protected_start(config(100, epsilon=1), parameters)


def test_the_limit_of_the_noise() -> None:
    run = config(100, epsilon=1)
    most = math.floor((MAX_NOISE_SHARE / noise_share(run, 1)) ** 2)
    check_protected_start(run, most)
    with pytest.raises(NoiseTooStrongError, match="unlikely to learn"):
        check_protected_start(run, most + 1)
    check_protected_start(config(100, epsilon=1, force=True), most + 1)


def test_the_limits_of_the_model() -> None:
    run = config(noise=0)
    check_protected_start(run, MAX_PARAMETERS)
    check_protected_start(run, 7, max_upload=80)
    with pytest.raises(ProtectionConflictError, match="at most 32,000,000"):
        check_protected_start(run, MAX_PARAMETERS + 1)
    with pytest.raises(ProtectionConflictError, match="has 88 bytes"):
        check_protected_start(run, 8, max_upload=80)


@pytest.mark.parametrize(
    ("earlier", "change", "result"),
    [
        ({"epsilon": 8, "min_users": 20}, {"epsilon": 3}, {"epsilon": 3, "min_users": 20}),
        ({"noise": 0.5}, {"epsilon": 3}, {"epsilon": 3}),
        ({"epsilon": 8}, {"noise": 2}, {"epsilon": 8, "noise": 2}),
        ({"epsilon": 8}, True, {"epsilon": 8}),
        ({"epsilon": 8}, False, None),
        ({"epsilon": 8}, {"enabled": False}, None),
    ],
)
def test_a_later_run_can_change_its_protection(earlier: Any, change: Any, result: Any) -> None:
    merged = RunConfig.model_validate(merge_settings(config(**earlier), Draft({"protection": change})).as_tables())
    assert merged.protection == (result and config(**result).protection)


@pytest.mark.parametrize("command", ["simulate", "demo"])
@pytest.mark.parametrize("option", ["--strategy=median", "--held-back=0.2"])
def test_a_conflict_is_refused_before_the_data_are_read(command: str, option: str, tmp_path: Path) -> None:
    result = CliRunner().invoke(app, [command, "--protect", option, "--data", str(tmp_path)])
    assert isinstance(result.exception, ProtectionConflictError)


def test_a_run_file_keeps_the_protection(tmp_path: Path) -> None:
    run = config(epsilon=8, helpers=["own", "north"], delta=1e-7)
    (path := tmp_path / "run.toml").write_text(settings_toml(run))
    assert run_in_file(path).config == run


@pytest.mark.parametrize(("field", "text"), [("enabled", "yes"), ("epsilon", "8"), ("min_users", "20")])
def test_each_field_of_the_form_switches_protection_on(field: str, text: str) -> None:
    texts = {f"protection.{field}": text}
    run = read_form(texts).run
    assert run is not None
    assert run.config.protection is not None
    assert as_command("", texts) != as_command("", {})


def test_the_form_keeps_the_protection_of_an_earlier_run_or_switches_it_off() -> None:
    like = run_started(config(epsilon=8))
    kept, plain = (read_form(texts, like).run for texts in ({}, {"protection.enabled": "no"}))
    assert kept is not None
    assert plain is not None
    assert (kept.config.protection, plain.config.protection) == (like.config.protection, None)
    assert "reveals every update" in warnings_of(plain.config, earlier=plain.earlier)


def test_a_sweep_prints_each_notice_once_and_is_refused_before_it_runs(tmp_path: Path) -> None:
    file = tmp_path / "sweep.toml"
    file.write_text("seeds = 2\n[grid]\nprotection = [false, {epsilon = 8}, {epsilon = 50}]")
    output = CliRunner().invoke(app, ["sweep", str(file), "--dry-run"]).output
    assert output.count("Simulated privacy") == output.count("epsilon 50: An ε above 10") == 1
    with pytest.raises(RunFileError, match=r"epsilon 0\.1: .*unlikely to learn"):
        fedbus.sweep(grid={"protection.epsilon": [8, 0.1]}, watch=pytest.fail)


def test_a_program_gets_a_warning_at_its_own_line_and_then_the_run() -> None:
    protection = {"min_users": 2, "noise": 0}
    with pytest.warns(fedbus.ProtectionWarning, match="no promise") as caught:
        run = fedbus.simulate(users=2, rounds=1, protection=protection, train=lambda p, _: p, own_data=True, workers=1)
    assert (caught[0].filename, run.view.status) == (__file__, "completed")
