"""Runs with visitors for the tests of views."""

from __future__ import annotations

from typing import Any

from fedbus.agents.core.rounds.helper_rules import statement_for
from fedbus.agents.core.schemas.events import HelperJoined, MasksSummed, RoundFailed, RoundStarted, SealsChecked
from fedbus.agents.core.schemas.protection import ProtectionSpec, RoundPrivacy, RoundProtection, SignedStatement
from fedbus.agents.core.schemas.results import LARGEST_COUNT, blank_metrics
from fedbus.agents.core.schemas.visitors import NO_LAST_ROUND, VisitorSpec, place_name
from fedbus.bus.schemas.values import Ref
from fedbus.runs.views.run import RunView
from tests.support.builders import ANY_REF, BASE_REF, RUN, assigned, config, planned, run_started
from tests.vectors.view_case import Case, closed, evaluated, published, update

UNTRUE = (
    r"labell(er|ing)|for labels|deadline|\bsites?\b|to go\b|1,?000,?000|failed\b(?! ?round)|evaluating|for a device|"
    r"NaN|undefined"
)
"""Matches words that no display of these runs may have."""
KINDS: dict[str, dict[str, Any]] = {
    "plain": {},
    "held-out": {"visitors": VisitorSpec(places=2, has_held_out=True)},
    "quantity": {"kind": "regression"},
    "masked": {"protection": ProtectionSpec(enabled=True, helpers=("north",), min_users=2, epsilon=8)},
}


def model_of(number: int) -> Ref:
    """Return the model of a round."""
    return Ref(name=f"sha256-{number:064x}", size=BASE_REF.size, sha256=f"{number:064x}") if number else BASE_REF


def waiting(kind: str) -> Case:
    """Return a run with two places before its first round."""
    case, settings = Case(RunView(RUN)), {"rounds": NO_LAST_ROUND, "images_per_user": 20}
    started = run_started(
        config(users=2).model_copy(update={"visitors": VisitorSpec(places=2), **settings} | KINDS[kind])
    )
    case.add(started)
    for helper in case.view.absent_helpers:
        statement = statement_for(started, helper, "S" * 43).model_dump_json()
        signed = SignedStatement(key="K" * 43, statement=statement, signature="A" * 86)
        case.add(HelperJoined(run=RUN, helper=helper, signed=signed))
    return case


def visit(case: Case, number: int, origin: int, **totals: tuple[int, int]) -> None:
    """Add a round from the model of ``origin``, with each visitor's totals. Two visitors complete it."""
    has, places = case.view.has, [place_name(f"place-{at}", number) for at in (1, 2)]
    protection = RoundProtection(clip_norm=1.0, participations=min(3, number)) if has.masks else None
    case.add(RoundStarted(run=RUN, round=number))
    case.add(planned(2, 2, round=number).model_copy(update={"base_model": model_of(origin), "protection": protection}))
    for place in places:
        case.add(assigned(place, round=number).model_copy(update={"shard": None, "labels": ()}))
    for place, (name, (judged, corrected)) in zip(places, totals.items(), strict=False):
        counts = {"own_examples": True, "examples": 7, "judged": judged, "corrected": corrected}
        metrics = blank_metrics(None).model_copy(update={} if has.masks else counts)
        case.add(update(place, f"visitor-{name}", round=number, metrics=metrics, base_model=model_of(origin).sha256))
    if len(totals) < len(places):
        return
    case.add(closed(case.view.sequence, round=number))
    privacy = None
    for helper in has.helpers:
        case.add(SealsChecked(run=RUN, round=number, helper=helper))
        case.add(MasksSummed(run=RUN, round=number, helper=helper, sum=ANY_REF, inputs=ANY_REF.sha256))
        privacy = RoundPrivacy(noise=1, clip_norm=1, epsilon=8, delta=1e-5, unclipped=1, accuracy=1 - 1 / number)
    case.add(published(number).model_copy(update={"model": model_of(number), "privacy": privacy}))
    if has.held_out:
        case.add(evaluated(number, 1 - 0.4 / number).model_copy(update={"model": model_of(number).sha256}))


def with_visitors(kind: str) -> Case:
    """Report repeated, falling and huge totals. Then drop round 5, go back to round 2, and wait in round 6."""
    case = waiting(kind)
    visit(case, 1, 0, ann=(20, 10), bob=(20, 15))
    visit(case, 2, 1, ann=(20, 10), bob=(30, 20))
    visit(case, 3, 2, ann=(40, 12), eve=(LARGEST_COUNT, LARGEST_COUNT))
    visit(case, 4, 3, bob=(45, 0), eve=(0, 5))
    visit(case, 5, 4, ann=(45, 14))
    case.add(RoundFailed(run=RUN, round=5, reason="the operator chose an earlier model", code="went_back"))
    visit(case, 6, 2, dan=(4, 1))
    return case
