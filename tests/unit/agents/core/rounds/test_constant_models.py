"""A run fails if its new model ignores the input in every round."""

from __future__ import annotations

import pytest

from fedbus.agents.core.rounds.learned_classes import LearnedClasses
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, RunFinished
from fedbus.agents.core.schemas.results import Score
from tests.support.builders import ANY_REF, BASE_REF, RUN, config, run_started

ONE_ANSWER = Score(accuracy=11 / 18, precision=11 / 54, recall=1 / 3, loss=2.4, auc=0.82)
PRIOR_ONLY = Score(accuracy=0.7, precision=0.35, recall=0.5, loss=0.62, auc=0.51)
RARE_CLASS = Score(accuracy=0.95, precision=0.475, recall=0.5, loss=0.16, auc=0.84)
COIN_TOSS = Score(accuracy=0.5, precision=0.5, recall=0.5, loss=0.8, auc=0.5)


def end_of(scores, *, untrained=True):
    learned = LearnedClasses(run_started(config(rounds=len(scores))).model_copy(update={"untrained": untrained}))
    about = {"run": RUN, "model": ANY_REF.sha256, "images": 18, "base": COIN_TOSS, "details": ANY_REF}
    for number, score in enumerate(scores, 1):
        learned.fold(ModelEvaluated(round=number, updated=score, **about))
    origin = {"parent": BASE_REF, "inputs_digest": ANY_REF.sha256, "strategy": "fedavg", "updates": 1}
    newest = ModelPublished(run=RUN, round=len(scores), model=ANY_REF, examples=2, **origin)
    return learned.judged(RunFinished(run=RUN, status="completed", rounds=len(scores)), newest, [*"abc"])


@pytest.mark.parametrize("score", [ONE_ANSWER, PRIOR_ONLY])
def test_a_model_that_ignores_its_input_fails_the_run(score):
    end = end_of([score] * 3)
    assert (end.status, end.has_learned_nothing) == ("failed", True)
    assert end_of([score] * 3, untrained=False).status == "completed"


@pytest.mark.parametrize(
    "scores",
    [[RARE_CLASS] * 3, [ONE_ANSWER, COIN_TOSS, ONE_ANSWER], [ONE_ANSWER] * 2],
    ids=["useful probabilities", "several answers", "trial"],
)
def test_other_runs_complete(scores):
    assert end_of(scores).status == "completed"
