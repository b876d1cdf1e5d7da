"""Which events and objects go when a site is withdrawn or a run is deleted, and which ones stay."""

from __future__ import annotations

import json
from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from fedbus.agents.core.schemas import events
from fedbus.agents.core.schemas.real_users import EXCUSED
from fedbus.agents.core.schemas.side_by_side import PooledSideBySide
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.objects.eraser import Fate, Stray
from fedbus.bus.schemas.payload import Payload
from fedbus.coordinator.deletion.fates import Fates
from fedbus.coordinator.deletion.strays import EVENT_DELAY, Strays, is_summary
from tests.support.builders import ANY_REF, START

KEPT, RELEASED, ERASED = Fate.KEPT, Fate.RELEASED, Fate.ERASED
SUMMARY = {"version": 1, "data": "table", "min_count": 10, "columns": []}


def withdrawn(*sites: str, first_round: int = 1) -> Fates:
    return Fates(events.SiteWithdrawn(run="heart", user=site, first_round=first_round) for site in sites)


def fate(fates: Fates, kind: type[Payload], run: str = "heart", **fields: object) -> Fate:
    return fates.of(f"ev.{run}.some.event", kind.model_construct(run=run, **fields))


@pytest.mark.parametrize(
    ("kind", "fields", "expected"),
    [
        *((events.UserJoined, {name: 5}, ERASED) for name in ("examples", "held_out", "doubts", "fit")),
        (events.UserJoined, {"problem": "other_run"}, KEPT),
        *((events.UserEvaluated, {name: 5}, ERASED) for name in ("score", "alone", "description", "side_by_side")),
        (events.UserEvaluated, {"problem": "kept"}, KEPT),
        (events.UpdateRejected, {"attempt": "s17", "code": "norm"}, ERASED),
        (events.UpdateRejected, {"attempt": "s17", "code": "refused"}, KEPT),
        (events.UpdateRejected, {"attempt": EXCUSED, "code": "norm"}, KEPT),
        (events.UpdateSubmitted, {}, ERASED),
    ],
)
def test_an_event_goes_only_if_it_describes_the_data_of_the_withdrawn_site(kind, fields, expected) -> None:
    fates = withdrawn("bern", first_round=0)
    assert fate(fates, kind, user="bern", **fields) is expected
    assert fate(fates, kind, user="lyon", **fields) is KEPT
    assert fate(fates, kind, run="lung", user="bern", **fields) is KEPT


@pytest.mark.parametrize("kind", [events.UpdateSubmitted, events.TaskAssigned, events.MasksSummed])
def test_the_other_parts_of_a_model_go_only_if_the_site_has_sent_an_update(kind) -> None:
    assert fate(withdrawn("bern"), kind, user="lyon") is RELEASED
    assert fate(withdrawn("bern", first_round=0), kind, user="lyon") is KEPT


def test_a_planned_round_releases_its_state_only_if_that_has_sums() -> None:
    def released(**fields: object) -> list[str]:
        return withdrawn("bern").released_by(events.RoundPlanned.model_construct(run="heart", **fields))

    assert released(sums=True, server_state=ANY_REF) == [ANY_REF.sha256]
    assert released(sums=None, server_state=ANY_REF) == released(sums=True, server_state=None) == []


def test_a_first_score_of_withdrawn_sites_alone_takes_all_later_scores_along() -> None:
    def fates_of(*users_by_round: tuple[str, ...]) -> list[Fate]:
        fates = withdrawn("bern", "oslo")
        return [fate(fates, events.ModelEvaluated, round=n, users=users) for n, users in enumerate(users_by_round)]

    theirs, everybody = ("bern", "oslo"), ("bern", "lyon", "oslo")
    assert fates_of(everybody, theirs, everybody) == [KEPT, ERASED, KEPT]
    assert fates_of(theirs, everybody, everybody) == [ERASED, ERASED, ERASED]


def test_counts_side_by_side_go_if_one_measure_has_only_withdrawn_sites() -> None:
    fates = withdrawn("bern")

    def fate_of(number: int, *pools: tuple[str, ...]) -> Fate:
        counts = tuple(PooledSideBySide.model_construct(users=users) for users in pools)
        return fate(fates, events.ModelEvaluated, round=number, users=sum(pools, ()), side_by_side=counts)

    assert fate_of(0, ("bern",)) is ERASED
    assert fate_of(1, ("bern", "lyon"), ("oslo",)) is KEPT
    assert fate_of(2, ("lyon", "oslo"), ("bern",)) is ERASED


def test_a_malformed_message_goes_only_if_its_subject_names_the_site() -> None:
    subjects = ("ev.heart.user.joined.bern", "ev.heart.user.joined.lyon", "ev.lung.user.joined.bern")
    assert [withdrawn("bern").of(subject, None) for subject in subjects] == [ERASED, KEPT, KEPT]


def test_a_deleted_run_keeps_only_its_end_and_the_removals() -> None:
    fates = Fates([events.RunDeleted(run="heart")])
    for kind in (events.RunFinished, events.RunDeleted, events.SiteWithdrawn, events.OpenRunsCheckpoint):
        assert fate(fates, kind) is RELEASED
    for kind in (events.RunStarted, events.ModelPublished, events.UserJoined):
        assert (fate(fates, kind), fate(fates, kind, run="lung")) == (ERASED, KEPT)


@pytest.mark.parametrize(
    ("upload", "age", "has_open_runs", "outcome"),
    [
        *((f"{role}.x", timedelta(0), False, "erased") for role in ("gateway", "aggregator", "evaluator")),
        ("operator.x", 2 * EVENT_DELAY, False, "kept"),
        ("gateway.x", EVENT_DELAY, True, "erased"),
        ("gateway.x", EVENT_DELAY - timedelta(seconds=1), True, "postponed"),
        ("gateway.x", timedelta(seconds=-1), False, "postponed"),
        ("without-role", timedelta(0), False, "postponed"),
        ("without-role", EVENT_DELAY, False, "erased"),
    ],
)
async def test_a_stray_goes_if_it_can_be_from_a_site_and_no_event_can_follow(upload, age, has_open_runs, outcome):
    bucket = SimpleNamespace(orphans=AsyncMock(return_value=[(upload, START - age)]), delete_upload=AsyncMock())
    eraser = SimpleNamespace(erase_object=AsyncMock(), reason="withdrawn")
    strays = Strays(SimpleNamespace(buckets={"updates": bucket}), START, (), has_open_runs)
    await strays.erase([Stray(ANY_REF, upload, START - age)], eraser)
    assert strays.postponed == (2 if outcome == "postponed" else 0)
    assert eraser.erase_object.await_count == bucket.delete_upload.await_count == (outcome == "erased")
    if outcome == "erased":
        bucket.delete_upload.assert_awaited_with(upload, "withdrawn", erase=True)


async def test_a_new_summary_goes_at_once_unless_it_is_the_newest_of_another_site() -> None:
    objects = MemoryObjects()
    objects.buckets = {}
    own, other = (objects.add(json.dumps(SUMMARY | {"min_count": count}).encode(), JSON_TYPE) for count in (10, 20))
    eraser = SimpleNamespace(erase_object=AsyncMock())
    strays = Strays(objects, START, {other.sha256}, has_open_runs=True)
    await strays.erase([Stray(ref, "gateway.x", START) for ref in (other, own)], eraser)
    eraser.erase_object.assert_awaited_once_with(own.sha256)
    for content in (b'{"version": 1, "data": "table"}', b"[]", b"{"):
        assert not await is_summary(objects, objects.add(content, JSON_TYPE))
