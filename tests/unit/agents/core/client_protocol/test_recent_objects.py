"""The objects that a run gives its participants, and how long the gateway remembers them."""

from __future__ import annotations

from fedbus.agents.core.client_protocol.recent_objects import KEPT_FINISHED, RecentObjects
from fedbus.agents.core.schemas.events import RunFinished
from tests.support.builders import RUN, assigned, config, labelled, planned, ref_of, run_started, submitted


def _found(recent: RecentObjects, content: str) -> set[tuple[str, str | None]]:
    return {(named.kind, named.user) for _, named in recent.find(ref_of(content.encode()).sha256)}


def _with(data, **contents: str):
    return data.model_copy(update={field: ref_of(content.encode()) for field, content in contents.items()})


def test_each_object_has_the_kind_of_its_field_and_an_update_has_none() -> None:
    recent = RecentObjects()
    for data in (
        _with(labelled("a"), shard="before the start"),
        _with(run_started(config()), dataset="dataset", artifacts="manifest", base_model="first"),
        _with(labelled("a"), shard="labelled"),
        _with(planned(3, 2), spec="plan", base_model="base", server_state="control"),
        _with(assigned("a"), spec="task", shard="assigned"),
        _with(submitted("a"), update="update", state="new state"),
    ):
        recent.fold(data)
    kinds = {"outline": "dataset manifest plan task", "models": "first base control", "examples": "labelled assigned"}
    for kind, contents in kinds.items():
        assert all(_found(recent, content) == {(kind, None)} for content in contents.split())
    assert not any(_found(recent, content) for content in ("before the start", "update", "new state"))


def test_a_state_replaces_only_that_of_its_own_user() -> None:
    recent = RecentObjects()
    recent.fold(run_started(config()))
    for user, state in (("a", "equal"), ("b", "equal"), ("a", "second"), ("a", "third"), ("a", "third")):
        recent.fold(_with(assigned(user), state=state))
    recent.fold(run_started(config()))
    found = [_found(recent, state) for state in ("equal", "second", "third")]
    assert found == [{("states", "b")}, set(), {("states", "a")}]


def test_open_runs_and_those_that_finished_last_are_remembered() -> None:
    recent = RecentObjects()
    started = run_started(config())
    runs = [RUN, *(f"run-{number}" for number in range(KEPT_FINISHED + 1))]
    for run in runs:
        recent.fold(started.model_copy(update={"run": run}))
    for run in reversed(runs[1:]):
        for _ in range(2):
            recent.fold(RunFinished(run=run, status="completed", rounds=1))
    assert [run for run in runs if run in recent] == runs[:-1]
    assert [run for run, _ in recent.find(started.base_model.sha256)] == runs[:-1]
