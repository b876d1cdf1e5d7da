"""The evaluation of a round from sites whose own code reports only means."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated, UserEvaluated
from fedbus.agents.core.schemas.real_users import PROBLEMS, ScoreSums, UserSums
from fedbus.agents.runtime.pooling import pooled_evaluation
from fedbus.bus.memory.objects import MemoryObjects
from tests.support.builders import ANY_REF, RUN, config, run_started

Answers = dict[str, str | tuple[int, dict[str, float]]]
"""For each site: its problem, or its number of examples and its means."""
SCORED: Answers = {"oslo": (30, {"loss": 1.0}), "bern": (10, {"loss": 3.0}), "lyon": "kept"}


async def pooled(base: Answers, updated: Answers, **settings: object) -> ModelEvaluated | EvaluationFailed:
    objects = MemoryObjects()

    def events(number: int, answers: Answers) -> list[UserEvaluated]:
        found = []
        for site, answer in answers.items():
            content = {"problem": answer}
            if not isinstance(answer, str):
                examples, means = answer
                sums = UserSums(parts=(ScoreSums(examples=examples, means=means),))
                content = {"sums": objects.add(sums.model_dump_json().encode())}
            found.append(UserEvaluated(run=RUN, round=number, user=site, model=ANY_REF.sha256, **content))
        return found

    started = run_started(config(rounds=3).model_copy(update=settings))
    return await pooled_evaluation(objects, started, (), events(0, base), events(2, updated))


async def test_sites_count_by_their_examples_and_only_those_with_scores_are_named() -> None:
    event = await pooled({"bern": (10, {"loss": 4.0}), "oslo": "too_few"}, SCORED)
    assert (event.round, event.images, event.users, event.by_code) == (2, 40, ("bern", "oslo"), False)
    assert (event.base.loss, event.updated.loss) == (4.0, 1.5)


async def test_a_round_without_scores_names_the_problem_of_each_site() -> None:
    event = await pooled(SCORED, {"oslo": "too_few", "bern": "kept"})
    assert isinstance(event, EvaluationFailed)
    assert event.reason.endswith(f"bern: {PROBLEMS['kept']}; oslo: {PROBLEMS['too_few']}")


@pytest.mark.parametrize("problem", ["code_failed", "no_evaluate", "last_only", "too_few"])
async def test_the_base_model_may_lack_scores_only_for_some_reasons(problem: str) -> None:
    event = await pooled({"bern": "kept", "oslo": problem}, SCORED)
    assert (event.round, isinstance(event, EvaluationFailed)) == (2, problem == "too_few")


@pytest.mark.parametrize(
    ("means", "settings", "deciding"),
    [
        ({"loss": 1.0, "accuracy": 0.8}, {}, "accuracy"),
        ({"loss": 1.0, "accuracy": 80.0}, {}, "max:accuracy"),
        ({"loss": 1.0}, {}, "loss"),
        ({"loss": 1.0}, {"stop_at": 0.9}, "accuracy"),
        ({"loss": 1.0}, {"best_by": "min:rmse"}, "min:rmse"),
        ({"loss": 1.0}, {"best_by": "recall:fraud"}, "recall:fraud"),
        ({"dice": 0.5}, {}, "accuracy"),
    ],
)
async def test_the_measure_follows_the_code_unless_it_is_chosen(means: dict, settings: dict, deciding: str) -> None:
    event = await pooled({"bern": "no_evaluate"}, {"bern": (10, means)}, **{"best_by": "accuracy"} | settings)
    assert event.best_by == deciding
