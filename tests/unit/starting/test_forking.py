"""A run that is forked without other settings repeats the rest of the original, bit by bit."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.events import ModelPublished, RoundClosed, UpdateSubmitted
from fedbus.agents.core.schemas.run_config import default_decay
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.process.blocking import run_to_end
from fedbus.replays.replay import replay_run
from fedbus.requests.inheritance import merge_settings
from fedbus.requests.parsing import RunFileError
from fedbus.requests.run_toml import as_toml
from fedbus.simulation.copied_sources import copy_sources
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, simulate
from fedbus.simulation.user_accuracy import measure_users
from fedbus.starting.begin import start_run
from fedbus.starting.forking import fork_of, put_fork_sources
from fedbus.starting.from_run import successor_of
from tests.support.resolving import resolve_settings
from tests.support.run_options import run_in_file
from tests.support.small_data import sources
from tests.support.verified import problems_of

OPTIONS = SimulationOptions(workers=1, keeps_updates=True)
SMALL: Mapping[str, Any] = {"users": 4, "images_per_user": 5, "rounds": 3}
STRAGGLERS = {"select": "all", "epochs": 2, "stragglers": {"fraction": 0.5}}


def original(**settings: Any) -> SimulatedBus:
    return simulate("original", resolve_settings({**SMALL, **settings}, Path()).config, sources(), OPTIONS)


def forked(run: SimulatedBus, at: int, folder: Path, **changes: Any) -> SimulatedBus:
    async def copied() -> Any:
        fork = await fork_of(run.bus, run.started, at, changes)
        copies = await copy_sources(run.bus, fork.sources, folder)
        for ref in fork.states.values():
            await copies.objects.put(await run.bus.objects.get(ref))
        return fork.config, await put_fork_sources(copies.objects, fork), copies

    config, objects, copies = asyncio.run(copied())
    return simulate(f"{run.started.run}-{at}", config, objects, OPTIONS, copies)


def models(run: SimulatedBus) -> list[str]:
    return [stored.event.data.model.sha256 for stored in run.bus.log if isinstance(stored.event.data, ModelPublished)]


@pytest.mark.parametrize(
    "settings",
    [
        pytest.param({"strategy": "fedavgm", "fraction": 0.5, "training": STRAGGLERS}, id="momentum and stragglers"),
        pytest.param({"strategy": "scaffold", "fraction": 0.5, "training": {"select": "all"}}, id="control variates"),
        pytest.param({"attack": "noise,users=0.25", "training": {"ditto": 0.1}}, id="forged updates, personal models"),
    ],
)
def test_a_fork_repeats_the_rest_of_the_run(settings: dict[str, Any], tmp_path: Path) -> None:
    run = original(**settings)
    once = forked(run, 1, tmp_path)
    twice = forked(once, 1, tmp_path)
    assert models(once) == models(run)[1:]
    assert models(twice) == models(run)[2:]
    for fork in (once, twice):
        events = list(fork.bus.log)
        assert problems_of(events, fork.bus.objects.contents) == []
        assert replay_run(events, fork.bus.objects.contents).differences == []


def test_users_without_a_task_in_the_fork_are_measured_with_their_earlier_personal_models(tmp_path: Path) -> None:
    def accuracies(run: SimulatedBus) -> dict[str, float]:
        results = run_to_end(measure_users(run.bus, list(run.bus.log), alone=False, workers=1))
        return dict(zip(results.users, results.after.tolist(), strict=True))

    run = original(rounds=1, training={"select": "all", "epochs": 5, "ditto": 0.1})
    fork = forked(run, 1, tmp_path, rounds=1, fraction=0.25)
    trained = {stored.event.data.user for stored in fork.bus.log if isinstance(stored.event.data, UpdateSubmitted)}
    before, after = accuracies(run), accuracies(fork)
    assert len(trained) == 1
    assert {user: after[user] for user in after.keys() - trained} == {
        user: before[user] for user in before.keys() - trained
    }


@pytest.fixture(scope="module")
def run() -> SimulatedBus:
    return original(strategy="scaffold", training={"select": "all"}, held_back=0.2)


def test_a_fork_can_have_other_settings(run: SimulatedBus, tmp_path: Path) -> None:
    fork = forked(run, 2, tmp_path, strategy="median", rounds=2)
    dataset = RunDataset.model_validate_json(fork.bus.objects.read(fork.started.dataset))
    assert fork.started.forked_from is not None
    assert fork.started.forked_from.server_state is None
    assert all(user.state is None for user in dataset.users)
    assert len(models(fork)) == 2


@pytest.mark.parametrize(("rounds", "of_all"), [(1, 3), (48, 50)])
def test_a_longer_fork_has_the_decay_of_all_its_rounds(run: SimulatedBus, rounds: int, of_all: int) -> None:
    fork = asyncio.run(fork_of(run.bus, run.started, 2, {"rounds": rounds}))
    assert fork.config.training.learning_rate_decay == default_decay(of_all)


def test_a_fork_and_a_successor_remember_the_usual_norm(tmp_path: Path) -> None:
    run = original(users=6, rounds=2, training={"select": "all"})
    first, second = (stored.event.data for stored in run.bus.log if isinstance(stored.event.data, RoundClosed))
    assert asyncio.run(successor_of(run.bus, run.started, 2, {})).prepared.config.earlier_norm == second.usual_norm > 0
    fork = forked(run, 1, tmp_path)
    assert fork.started.config.earlier_norm == first.usual_norm
    assert models(fork) == models(run)[1:]


def test_naming_the_same_strategy_and_examples_again_keeps_their_settings() -> None:
    training = {"select": "all", "batch_size": 3}
    run = original(rounds=1, strategy="fedadam", strategy_settings={"tau": 0.1}, training=training)
    same = merge_settings(run.started.config, Draft({"strategy": "fedadam", "training": {"select": "all"}})).as_tables()
    assert (same["strategy_settings"]["tau"], same["training"]["batch_size"]) == (0.1, 3)
    other = merge_settings(
        run.started.config, Draft({"strategy": "fedyogi", "training": {"select": "mismatched"}})
    ).as_tables()
    assert "strategy_settings" not in other
    assert "batch_size" not in other["training"]


def test_the_settings_file_of_a_fork_starts_the_same_run_again(run: SimulatedBus, tmp_path: Path) -> None:
    fork = forked(run, 2, tmp_path)
    file = tmp_path / "run.toml"
    file.write_text(as_toml(fork.started))
    from fedbus.requests.sources import RunObjects

    again = run_in_file(file)
    assert isinstance(again.sources, RunObjects)
    started = run_to_end(start_run(fork.bus, "again", again.config, again.sources))
    assert (started.forked_from, started.dataset) == (fork.started.forked_from, fork.started.dataset)


def test_a_new_run_from_the_model_of_a_fork_is_no_fork(run: SimulatedBus, tmp_path: Path) -> None:
    fork = forked(run, 2, tmp_path)
    successor = run_to_end(successor_of(fork.bus, fork.started, None, {}))
    assert successor.prepared.sources.forked_from is None
    started = run_to_end(start_run(fork.bus, "new", successor.prepared.config, successor.prepared.sources))
    assert started.dataset == run.started.dataset


@pytest.mark.parametrize(
    ("at", "changes", "message"),
    [
        (3, {}, "has no round after 3"),
        (1, {"sources": {"data": "x"}}, "keeps the data"),
        (1, {"strategy": "fedavg", "asynchronous": {"buffer": 2}}, r"asynchronous.*forked"),
        (1, {"users": 2}, "users cannot be changed"),
        (1, {"training": 3}, r"training.*table"),
        (1, {"seed": 1}, r"seed.*local test sets"),
        (1, {"held_back": 0.4}, "held_back cannot be changed"),
    ],
)
def test_an_impossible_fork_is_refused(run: SimulatedBus, at: int, changes: dict[str, Any], message: str) -> None:
    with pytest.raises(RunFileError, match=message):
        run_to_end(fork_of(run.bus, run.started, at, changes))


@pytest.mark.parametrize(("at", "changes"), [(0, {"seed": 1, "held_back": 0.4}), (1, {"seed": 1, "held_back": 0})])
def test_the_seed_can_change_if_no_trained_example_is_held_back(
    run: SimulatedBus, at: int, changes: dict[str, Any]
) -> None:
    fork = run_to_end(fork_of(run.bus, run.started, at, changes))
    assert (fork.config.seed, fork.config.held_back) == (1, changes["held_back"])


def test_a_fork_of_a_protected_run_keeps_its_noise_unless_it_gets_another_budget(tmp_path: Path) -> None:
    run = original(protection={"epsilon": 8, "min_users": 2, "force": True})
    rest = forked(run, 2, tmp_path)
    assert models(rest) == models(run)[2:]
    assert terms_of(rest.started.config).epsilon < 5
    other = asyncio.run(fork_of(rest.bus, rest.started, 0, {"protection": {"epsilon": 2}}))
    assert terms_of(other.config).epsilon == pytest.approx(2, abs=0.01)
