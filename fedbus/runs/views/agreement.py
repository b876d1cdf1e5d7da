"""Say what a model has learned from a labeller, which is another model that labels the users' photos.

A labeller makes mistakes, so a prediction *agrees* with a label or *differs* from it. Only if the held-out photos have
true classes are their figures accuracies. The result of such a run is its best trained model, which is compared with
the base model on several groups of photos. Summary, report and download all name this model.

``browser_client/src/runs/agreement.ts`` does the same for the dashboard.
"""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from fedbus.agents.core.schemas.events import ModelEvaluated, RunStarted
from fedbus.agents.core.views.best import rounds_in
from fedbus.agents.core.views.contents import contents_of
from fedbus.bus.schemas.values import Frozen
from fedbus.runs.views.run import RunView

Group = Literal["own", "held_out", "seen", "unseen"]
"""The users' own photos, and the held-out ones. If the run knows which things these show, ``held_out`` is divided into
new photos of things that the users have ``seen``, and photos of ``unseen`` things. ``held_out`` has only the report
half if the other has chosen the round. It then stays beside the two parts, as it does with true classes."""


class GroupAgreement(Frozen):
    """The fractions of some labelled photos on which the base model and the trained one agree with the labels."""

    images: int
    base: float
    trained: float


class Agreement(Frozen):
    """The model that is the result of a run with a labeller, and its agreement on each group of photos."""

    round: int
    groups: dict[Group, GroupAgreement] = Field(description="own is missing if no user has measured the model")


def agreement_of(view: RunView) -> Agreement | None:
    """Return the result of a completed run with a labeller, or None for any other run."""
    if view.started is None or view.status != "completed" or not reports_agreement(view.started):
        return None
    result = view.result
    if result is None or result.round == 0:
        return None
    number = result.round
    groups: dict[Group, GroupAgreement] = {}
    own = view.own_accuracy
    if 0 in own and number in own:
        # The users of the next round have measured this model.
        images = view.rounds[number + 1].compared_examples
        groups["own"] = GroupAgreement(images=images, base=own[0], trained=own[number])
    evaluated = view.evaluations[number]
    # The parts cover all photos, so they cannot replace a result on the report half.
    if evaluated.unseen is None or view.has.true_classes or result.is_independent:
        groups["held_out"] = held_out_agreement(evaluated, is_independent=result.is_independent)
    groups |= _held_out_parts(evaluated)
    return Agreement(round=number, groups=groups)


def reports_agreement(started: RunStarted) -> bool:
    """Return whether the run's result is compared with a labeller on groups of photos."""
    has = contents_of(started)
    return has.labeller and has.images and not started.config.has_stop_rule


def held_out_agreement(evaluated: ModelEvaluated, *, is_independent: bool) -> GroupAgreement:
    """Return the accuracies of an evaluation on all its examples, or only on the report half."""
    base, trained = (scored.on_report_half() if is_independent else scored for scored in rounds_in(evaluated))
    return GroupAgreement(
        images=trained.examples, base=base.score.accuracy or 0.0, trained=trained.score.accuracy or 0.0
    )


def _held_out_parts(evaluated: ModelEvaluated) -> dict[Group, GroupAgreement]:
    base = evaluated.base.accuracy or 0.0
    trained = evaluated.updated.accuracy or 0.0
    total = evaluated.images
    unseen = evaluated.unseen
    if unseen is None:
        return {}
    base_on_seen = round(base * total) - unseen.base
    trained_on_seen = round(trained * total) - unseen.updated
    return {
        "seen": _of_counts(total - unseen.images, base_on_seen, trained_on_seen),
        "unseen": _of_counts(unseen.images, unseen.base, unseen.updated),
    }


def _of_counts(images: int, base: int, trained: int) -> GroupAgreement:
    return GroupAgreement(images=images, base=base / images, trained=trained / images)
