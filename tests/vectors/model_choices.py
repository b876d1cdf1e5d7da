"""Runs with held-out examples, each with the model that its pages must get. Python and TypeScript test them."""

from __future__ import annotations

from typing import Any, Self

from fedbus.agents.core.schemas.class_sums import HeadCounts, Removal
from fedbus.agents.core.schemas.events import EvaluationFailed, RoundFailed, RoundStarted, RunFinished
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.visitors import VisitorSpec
from fedbus.bus.schemas.payload import Payload
from tests.support.builders import RUN, config, planned, run_started
from tests.vectors.view_case import evaluated, published
from tests.vectors.visitor_views import model_of


def score_of(value: float | Score) -> Score:
    return value if isinstance(value, Score) else Score(accuracy=value, loss=1)


def squared_error(loss: float) -> Score:
    return Score(accuracy=0, loss=loss, mean_absolute_error=1)


def with_recall(accuracy: float, recall: float) -> Score:
    return Score(accuracy=accuracy, loss=1, recall=recall)


class Story:
    """The events of a run whose base model has the score ``base`` on this many held-out examples."""

    def __init__(self, base: float | Score = 0.6, examples: int = 40, best_by: str = "accuracy") -> None:
        visitors = VisitorSpec(places=1, has_held_out=examples > 0)
        self.started = run_started(config().model_copy(update={"visitors": visitors}))
        self.events: list[Payload] = []
        self._evaluation = {"base": score_of(base), "images": examples, "best_by": best_by}
        self._round = self._newest = 0

    def then(self, event: Payload, **changes: Any) -> Self:
        self.events.append(event.model_copy(update=changes))
        return self

    def rounds(self, *scores: float | Score | None, without: Removal | None = None, first_removable: int = 1) -> Self:
        """Add a round for each score. None leaves its model without an evaluation."""
        head = HeadCounts(answers=1, trusted=0, doubted=0, first_removable=first_removable)
        for score in scores:
            self._round += 1
            self.then(planned(1, 1, round=self._round), base_model=model_of(self._newest), without=without)
            self.then(published(self._round), model=model_of(self._round), head=head)
            self._newest = self._round
            if score is not None:
                self.scored(self._round, score)
        return self

    def scored(self, number: int, score: float | Score) -> Self:
        return self.then(evaluated(number, 0), updated=score_of(score), **self._evaluation)

    def back_to(self, number: int) -> Self:
        self._newest = number
        return self.then(RoundStarted(run=RUN, round=self._round + 1, base_model=model_of(number)))


FAILED = EvaluationFailed(run=RUN, round=1, model=model_of(1).sha256, reason="no memory")
DROPPED = RoundFailed(run=RUN, round=1, reason="the operator went back", code="went_back")
CANCELLED = RunFinished(run=RUN, status="cancelled", rounds=1)
EVE = Removal(visitors=("eve",))
EVE_AFTER_1 = Removal(visitors=("eve",), fallback=1)

CHOICES: dict[str, tuple[Story, int, dict[int, str]]] = {
    "from 60 to 40 % of 40 examples": (Story().rounds(0.4), 0, {1: "worse"}),
    "the edge with 20 examples": (Story(0.8, 20).rounds(0.65, 0.6), 1, {2: "worse"}),
    "the edge with 2,000 examples": (Story(0.9, 2_000).rounds(0.8885, 0.888), 1, {2: "worse"}),
    "one mistake after none": (Story(1, 20).rounds(0.95), 1, {}),
    "a slow slide": (Story(0.3).rounds(0.6, 0.55, 0.5, 0.475, 0.45), 4, {5: "worse"}),
    "a recovery": (Story().rounds(0.4, 0.6), 2, {1: "worse"}),
    "a quantity": (Story(squared_error(2)).rounds(squared_error(2.5), squared_error(3)), 1, {2: "worse"}),
    "the run's criterion": (Story(with_recall(0.9, 0.5), best_by="recall").rounds(with_recall(0.7, 0.7)), 1, {}),
    "no held-out examples": (Story(examples=0).rounds(None), 1, {}),
    "a stopped evaluator": (Story().rounds(0.7, None), 1, {2: "unevaluated"}),
    "a failed evaluation": (Story().rounds(None).then(FAILED), 0, {1: "failed"}),
    "a repeated evaluation": (Story().rounds(None).then(FAILED).scored(1, 0.7), 1, {}),
    "scores out of order": (Story().rounds(None, 0.7).scored(1, 0.7), 2, {}),
    "a score after the end": (Story().rounds(None).then(CANCELLED).scored(1, 0.7), 0, {}),
    "the model of a dropped round": (Story().then(DROPPED).rounds(0.9), 0, {}),
    "choosing a worse model": (Story().rounds(0.3).back_to(1).rounds(None), 1, {2: "unevaluated"}),
    "learning anew after going back": (Story().rounds(0.95).back_to(0).rounds(0.65), 2, {}),
    "a late score after going back": (Story().rounds(None).back_to(0).rounds(0.1).scored(1, 0.9), 0, {2: "worse"}),
    "a removal from the shared model": (Story().rounds(0.9).rounds(0.6, without=EVE), 2, {}),
    "a removal that waits for a score": (Story().rounds(None).rounds(0.3, without=EVE).scored(1, 0.6), 2, {}),
    "a removal that does not help": (Story().rounds(0.2).rounds(0.3, without=EVE), 0, {1: "worse", 2: "worse"}),
    "a removal behind a worse round": (
        Story().rounds(0.8, 0.9, 0.2).rounds(0.3, without=EVE_AFTER_1),
        1,
        {3: "worse", 4: "worse"},
    ),
    "a removal's model beside its fallback": (
        Story().rounds(0.7, 1, 0.2).rounds(0.7, without=EVE_AFTER_1),
        4,
        {3: "worse"},
    ),
    "a removal after the shared model": (
        Story().rounds(0.8, 0.2).rounds(None, without=EVE_AFTER_1),
        1,
        {2: "worse", 3: "unevaluated"},
    ),
    "a late score of removed labels": (
        Story().rounds(0.8, None, None).rounds(None, without=EVE_AFTER_1).scored(2, 0.9),
        1,
        {3: "unevaluated", 4: "unevaluated"},
    ),
    "a removal without a fallback": (Story().rounds(0.9, 0.2).rounds(0.3, without=EVE), 0, {2: "worse", 3: "worse"}),
    "undoing a removal behind a worse round": (
        Story().rounds(0.8, 0.9, 0.2).rounds(0.3, without=EVE_AFTER_1).back_to(2).rounds(0.1),
        2,
        {3: "worse", 4: "worse", 5: "worse"},
    ),
}
"""Each story with the round whose model pages get, and the models that are held back."""

REMOVABLE: dict[str, tuple[Story, dict[int, list[str]]]] = {
    "after a visitor's removal": (Story().rounds(None).rounds(None, without=EVE).rounds(None), {1: ["eve"], 3: []}),
    "after a round's removal": (Story().rounds(None, None).rounds(None, without=Removal(rounds=(1,))), {2: []}),
    "after undoing a removal": (Story().rounds(None).rounds(None, without=EVE).back_to(1).rounds(None), {1: [], 3: []}),
    "after old rounds were merged": (Story().rounds(None, None, first_removable=2), {2: []}),
}
"""Each story with the rounds that can be taken out, and their visitors that are out already."""


def choice_cases() -> list[dict[str, Any]]:
    """Return all stories as JSON."""
    choices = [_case(name, story, round=shared, held_back=held) for name, (story, shared, held) in CHOICES.items()]
    return choices + [_case(name, story, removable=rounds) for name, (story, rounds) in REMOVABLE.items()]


def _case(name: str, story: Story, **expected: Any) -> dict[str, Any]:
    events = [
        {"type": f"fedbus.{event.TYPE}", "data": event.model_dump(mode="json")}
        for event in (story.started, *story.events)
    ]
    return {"name": name, "events": events, "expected": expected}
