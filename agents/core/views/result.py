"""Decide which model is the result of a run, so that all views name the same round and the same figure.

With visitors, it is the model that their pages get. Otherwise it is the newest evaluated model while the run is open,
and the best trained one once it has ended. Without such scores, as with rounds on request, it is the newest model.
``browser_client/src/runs/result.ts`` does the same for the dashboard.
"""

from __future__ import annotations

from collections.abc import Collection

from pydantic import Field

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.best import ScoredRound, best_round, measured_on, name_of
from fedbus.agents.core.views.chance import Verdict, change_text, verdict_on
from fedbus.agents.core.views.contents import RunContents
from fedbus.agents.core.views.metric import criterion_text
from fedbus.bus.schemas.values import Frozen


class RunResult(Frozen):
    """The model that a run's page, its download, lists and summaries are about."""

    round: int
    measure: str = Field(description="what texts call the main measure, such as accuracy, agreement or R²")
    score: Score
    base: Score | None = Field(description="the base model on the same examples; null if a comparison would mislead")
    examples: int = Field(description="number of test examples behind both scores")
    is_independent: bool = Field(description="true if scores have chosen the round: these are only the test split")
    change: Verdict | None = Field(description="of the main measure against the base model; unclear: within chance")

    @property
    def figure(self) -> str:
        """The main measure with its name, such as "accuracy 80.7%"."""
        metric = self.score.metric
        return f"{self.measure} {metric.text(metric.of(self.score), 'unknown')}"

    @property
    def comparison(self) -> str:
        """A text such as "no clear change from the base model's 80.2%", or "" without a fair comparison."""
        metric = self.score.metric
        before = metric.of(self.base)
        after = metric.of(self.score)
        if before is None or after is None:
            return ""
        return f"{change_text(metric, before, after, self.examples)} from the base model's {metric.text(before)}"

    def further_figure(self, criterion: Criterion) -> str:
        """Return a text such as "mean F1 68.1%", or "" if the criterion is the main measure or has no value."""
        is_main = criterion == Criterion() or criterion.name == self.score.metric.name
        if is_main or criterion.value(self.score) is None:
            return ""
        return criterion_text(criterion, self.score)

    def headline(self, criterion: Criterion, noun: str) -> str:
        """Return a text such as "round 9, accuracy 80.7% on held-out images". Another criterion comes first."""
        where = measured_on(noun, is_independent=self.is_independent)
        parts = (name_of(self.round), self.further_figure(criterion), f"{self.figure} on {where}")
        return ", ".join(filter(None, parts))

    def in_words(self, criterion: Criterion, noun: str) -> str:
        """Return the headline with the comparison."""
        return ", ".join(filter(None, (self.headline(criterion, noun), self.comparison)))


def result_model(scores: Collection[ScoredRound], *, has_ended: bool, shared: int | None) -> ScoredRound | None:
    """Return the run's result among its evaluated models. ``shared`` is the round that visitors' pages get."""
    if shared is not None:
        return next((scored for scored in scores if scored.round == shared), None)
    newest = max(scores, key=lambda scored: scored.round, default=None)
    if not has_ended:
        return newest
    best = best_round(scored for scored in scores if scored.round > 0)
    return best or newest


def result_round(scores: Collection[ScoredRound], newest: int, *, has_ended: bool, shared: int | None) -> int:
    """Return the round whose model a command takes by default. Until a trained one is scored, it is the ``newest``."""
    if shared is not None:
        return shared
    model = result_model(scores, has_ended=has_ended, shared=None)
    return model.round if model and model.round > 0 else newest


def is_chosen(scores: Collection[ScoredRound], has: RunContents, *, has_ended: bool, has_stop_rule: bool) -> bool:
    """Return whether the selection half has decided which model is the result, or when the run ends."""
    has_rivals = has.best_round and any(scored.round > 1 for scored in scores)
    return has_stop_rule or (has_ended and has_rivals)


def result_of(model: ScoredRound, base: ScoredRound | None, has: RunContents, *, is_chosen: bool) -> RunResult:
    """Return the headline figures of a model. If it ``is_chosen``, they leave out the examples that chose it."""
    is_independent = is_chosen and model.halves is not None
    shown = model.on_report_half() if is_independent else model
    score = shown.score
    examples = shown.examples
    # A gain over an untrained head, or over the starting point of a solver, would only flatter.
    has_rival = model.round > 0 and has.interim_models and not has.untrained_base
    base_score = None
    if has_rival and base is not None and base.users == model.users:
        base_score = base.reported if is_independent else base.score
    metric = score.metric
    before = metric.of(base_score)
    after = metric.of(score)
    return RunResult(
        round=model.round,
        measure=has.worded(metric).name,
        score=score,
        base=base_score,
        examples=examples,
        is_independent=is_independent,
        change=None if before is None or after is None else verdict_on(metric, before, after, examples),
    )
