"""A simulation frees the models and states that it does not need, and no others."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated
from fedbus.agents.core.schemas.results import Score
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.simulation.kept_objects import KeptModels, KeptStates
from tests.support.builders import RUN, assigned

LATE = SimpleNamespace(max_staleness=2)


@pytest.mark.parametrize(
    ("models", "accuracies", "settings", "kept"),
    [
        ("abcdef", [0.5, 0.6, 0.9, 0.7, 0.8, 0.1], {}, "acf"),
        ("abcdef", [0.9, 0.6, 0.8, 0.7, None, None], {}, "acf"),
        ("abcdef", [0.5, 0.6, 0.9, 0.7, 0.8, 0.1], {"keeps_all": True}, "abcdef"),
        ("abcdd", [0.5, 0.9, 0.6, 0.7, 0.7], {}, "abd"),
        ("abcdef", [0.5, 0.9, 0.6, 0.7, 0.8, 0.1], {"asynchronous": LATE, "batch_norms": True}, "abdef"),
        ("abcdef", [0.5, 0.9, 0.6, 0.7, 0.8, 0.1], {"asynchronous": LATE}, "abf"),
    ],
)
def test_the_first_best_and_newest_models_stay(models: str, accuracies: list, settings: dict, kept: str) -> None:
    objects = MemoryObjects()
    config = SimpleNamespace(asynchronous=settings.get("asynchronous"))
    started = SimpleNamespace(config=config, batch_norms=settings.get("batch_norms"))
    keeper = KeptModels(started, objects, keeps_all="keeps_all" in settings)
    for number, (content, accuracy) in enumerate(zip(models, accuracies, strict=True)):
        model = objects.add(content.encode())
        keeper.add(number, model)
        of_round = {"run": RUN, "round": number, "model": model.sha256}
        if accuracy is None:
            keeper.fold(EvaluationFailed(**of_round, reason="no scores"))
        else:
            base, updated = (Score(accuracy=value, loss=1) for value in (accuracies[0], accuracy))
            keeper.fold(ModelEvaluated.model_construct(**of_round, images=10, base=base, updated=updated))
    assert b"".join(sorted(objects.contents.values())).decode() == kept


@pytest.mark.parametrize("keeps_all", [False, True])
def test_the_newest_state_of_each_user_outlasts_rounds_without_that_user(keeps_all: bool) -> None:
    objects = MemoryObjects()
    inherited = objects.add(b"ann 0")
    states = KeptStates(objects, [inherited], keeps_all=keeps_all)
    outdated, newest, nothing = map(states.add, (b"bob 1", b"bob 2", None))
    tasks = [assigned("bob").model_copy(update={"state": newest}), assigned("eve")]
    assert states.begin(tasks, [inherited, newest]) == {"bob": b"bob 2"}
    assert (states.read(inherited), nothing) == (b"ann 0", None)
    with pytest.raises(KeyError):
        states.read(outdated)
    states.end([inherited, newest])
    assert {b"ann 0", b"bob 1", b"bob 2"} - {*objects.contents.values()} == (set() if keeps_all else {b"bob 1"})
