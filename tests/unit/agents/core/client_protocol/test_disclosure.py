"""What is taken out of the events that a token gets, and which reads count as those of a site's data.

``tests/broker/gateway/test_rights.py`` checks which kinds of things each token gets.
"""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.object_kinds import RunObject, objects_of
from fedbus.agents.core.client_protocol.rights import RunScope, knows, shown, shown_line
from fedbus.agents.core.client_protocol.site_data import SiteData, SiteDataIndex
from fedbus.agents.core.schemas import events
from fedbus.agents.core.schemas.results import Score
from fedbus.bus.schemas.buckets import UPDATES
from fedbus.bus.schemas.values import Ref, RefWithin
from tests.support.builders import ANY_REF, BASE_REF, RUN, START, config, ref_of, run_started, submitted

SIMULATED = run_started(config())
AT_SITES = run_started(config().model_copy(update={"sites": ("bern", "lyon")}))
PUBLIC = [Grant("page", "watch", run=RUN), Grant("page", "train", run=RUN)]
PRIVATE = [Grant("lab", "watch"), Grant("lab", "train"), Grant("lab", "admin")]
VIEWER = Grant("board", "watch", run=RUN, only="pooled results")
SCORE = Score(accuracy=0.75, loss=0.5)
ROUND: dict[str, Any] = {"run": RUN, "round": 1}
LOSSES = {"loss_first": 2.5, "loss_last": 1.5, "losses": (2.5, 1.5)}


def changed(message: Any, **fields: object) -> Any:
    return message.model_copy(update=fields)


def published(updates: int) -> events.ModelPublished:
    counts: dict[str, Any] = {"updates": updates, "examples": 7, "clip_norm": 0.25}
    return events.ModelPublished(
        **ROUND, model=ANY_REF, parent=BASE_REF, inputs_digest="1" * 64, strategy="fedavg", **counts
    )


def evaluated(*users: str) -> events.ModelEvaluated:
    return events.ModelEvaluated(
        **ROUND, model="1" * 64, images=9, base=SCORE, updated=SCORE, details=ANY_REF, users=users
    )


def rejected(code: events.RejectionCode) -> events.UpdateRejected:
    return events.UpdateRejected(**ROUND, user="lyon", attempt="a", code=code, reason="it has 0.4711", client="c")


def update_in(bucket: str) -> events.UpdateSubmitted:
    """Return an update that is stored together with others, and has a state."""
    plain = submitted("lyon")
    part = RefWithin(bucket=bucket, name=f"sha256-{'2' * 64}", sha256="3" * 64, size=16, offset=48)
    return changed(plain, update=part, state=ref_of(b"state"), metrics=changed(plain.metrics, **LOSSES))


def blank(bucket: str, size: int) -> Ref:
    return Ref(bucket=bucket, name=f"sha256-{'0' * 64}", size=size, sha256="0" * 64)


@pytest.mark.parametrize(
    ("message", "hidden"),
    [
        (update_in("objects"), {"update": blank("objects", 16), "state": blank("objects", 5), "norm": None}),
        (
            changed(update_in(UPDATES), state=None),
            {"update": blank(UPDATES, 16), "norm": None, "metrics": submitted("lyon").metrics},
        ),
        (published(3), {"inputs_digest": "0" * 64, "clip_norm": None}),
        (rejected("stale"), {}),
        (evaluated(), {}),
    ],
    ids=["update", "update of a visitor", "model", "rejection without figures", "scores"],
)
def test_only_a_token_that_may_be_public_gets_no_fingerprints(message: Any, hidden: dict[str, object]) -> None:
    scope = RunScope.of(SIMULATED)
    assert [shown(grant, message, scope) for grant in PUBLIC] == [changed(message, **hidden)] * len(PUBLIC)
    assert [shown(grant, message, scope) for grant in PRIVATE] == [message] * len(PRIVATE)


@pytest.mark.parametrize("code", ["digest", "magnitude", "norm"])
def test_a_public_rejection_quotes_no_figure_of_the_update(code: events.RejectionCode) -> None:
    public = shown(PUBLIC[0], rejected(code), RunScope.of(SIMULATED))
    assert public == changed(rejected(code), reason=public.reason)
    assert "0.4711" not in public.reason


def test_a_viewer_gets_figures_of_at_least_two_sites_and_no_reasons() -> None:
    scope = RunScope.of(AT_SITES)
    for single in (published(0), published(1), evaluated("bern")):
        assert shown(VIEWER, single, scope) is None
    for pooled in (published(2), evaluated("bern", "lyon"), evaluated()):
        assert shown(VIEWER, pooled, scope) == pooled
    for failure in (
        events.RoundFailed(**ROUND, reason="bern has 3 rows"),
        events.EvaluationFailed(**ROUND, model="1" * 64, reason="bern has 3 rows"),
        events.RunFinished(run=RUN, status="failed", rounds=1, reason="bern has 3 rows"),
    ):
        assert shown(VIEWER, failure, scope) == changed(failure, reason="")
        # The reason why there are no scores has the problem of each site.
        for_sites = changed(failure, reason="") if isinstance(failure, events.EvaluationFailed) else failure
        assert shown(Grant("site-lyon", "site", site="lyon"), failure, scope) == for_sites


@pytest.mark.parametrize(
    ("started", "users", "kind"),
    [(AT_SITES, ("bern",), "site figures"), (AT_SITES, ("bern", "lyon"), "scores"), (SIMULATED, ("u1",), "scores")],
)
def test_the_details_of_scores_are_site_figures_if_they_rest_on_one_site(started, users, kind) -> None:
    assert list(objects_of(evaluated(*users), started)) == [RunObject(ANY_REF.sha256, kind)]


def test_the_list_of_runs_has_no_score_for_a_viewer_or_a_phone() -> None:
    scores = dict.fromkeys(("accuracy", "base_accuracy", "best_round", "best_accuracy", "best_is_independent"), 1)
    line = {"run": RUN, "rounds": 3, **scores, "further": "auc", "further_value": 0.8, "result": "better"}
    for grant in (VIEWER, Grant("phone", "train", only="training")):
        assert shown_line(grant, line) == {"run": RUN, "rounds": 3, **dict.fromkeys(scores)}
    assert shown_line(PUBLIC[0], line) == line


@pytest.mark.parametrize(("ended_after_s", "is_known"), [(-1, False), (0, True), (None, True)])
def test_a_phone_knows_no_run_that_ended_before_its_token_was_made(ended_after_s: int | None, is_known: bool) -> None:
    ended_at = None if ended_after_s is None else START + timedelta(seconds=ended_after_s)
    scope = replace(RunScope.of(SIMULATED), ended_at=ended_at)
    assert knows(Grant("phone", "train", only="training", created=START), scope) == is_known
    assert knows(Grant("lab", "train", created=START), scope)


def test_the_audit_trail_learns_of_each_event_and_object_with_figures_of_a_site() -> None:
    def scores(**fields: Any) -> events.UserEvaluated:
        return events.UserEvaluated(**ROUND, user="bern", model="1" * 64, **fields)

    update = update_in("objects")
    beside_it = changed(update, user="bern", state=None, update=changed(update.update, sha256="4" * 64))
    counts_of_lyon, scores_of_bern = SiteData("lyon", RUN, "counts"), SiteData("bern", RUN, "scores")
    expected = [
        (AT_SITES, []),
        (events.UserJoined(run=RUN, user="lyon", examples=80), [counts_of_lyon]),
        (events.UserJoined(run=RUN, user="lyon", problem="declined"), []),
        (update, [counts_of_lyon]),
        (beside_it, [SiteData("bern", RUN, "counts")]),
        (submitted("stranger"), []),
        (changed(submitted("lyon"), run="other"), []),
        (scores(score=SCORE), [scores_of_bern]),
        (scores(sums=ANY_REF), [scores_of_bern]),
        (scores(problem="kept"), []),
        (evaluated("bern"), []),
    ]
    index = SiteDataIndex()
    for event, found in expected * 2:
        index.fold(event)
        assert index.in_event(event) == found, event

    of_bern, of_lyon = (SiteData(site, RUN, "updates") for site in ("bern", "lyon"))
    assert sorted(index.in_object(update.update.object_sha256)) == [of_bern, of_lyon]
    assert index.in_object(update.update.sha256) == index.in_object(update.state.sha256) == [of_lyon]
    assert index.in_object(ANY_REF.sha256) == [scores_of_bern]
    assert index.in_object(submitted("stranger").update.sha256) == []
