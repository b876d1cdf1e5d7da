"""Which models contain a withdrawn site, and which events go with it."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.class_sums import HeadCounts
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    RunStarted,
    SiteWithdrawn,
    UpdateSubmitted,
    UserJoined,
)
from fedbus.agents.core.schemas.run_config import LabellingSpec, RunConfig
from fedbus.bus.interface import reference_to
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.objects.eraser import Fate
from fedbus.bus.schemas.payload import Payload
from fedbus.cli.sites.deletion import how_to_repeat
from fedbus.coordinator.deletion.fates import Fates
from fedbus.coordinator.deletion.withdrawn_runs import SiteWithdrawnError
from fedbus.runs.lineage import Lineage
from fedbus.starting.begin import start_run
from fedbus.starting.from_run import successor_with
from fedbus.testing import START
from tests.support.builders import config
from tests.support.small_data import sources


def run_of(name: str, base: int, result: int, *sites: str) -> list[Payload]:
    """Return a run of one round. Each model is named by a digit."""
    parent, model = (reference_to(str(digit) * 64, 4, "") for digit in (base, result))
    config = RunConfig.model_construct(sites=sites, rounds=1)
    return [
        RunStarted.model_construct(run=name, config=config, base_model=parent),
        *(UpdateSubmitted.model_construct(run=name, round=1, user=site) for site in sites),
        ModelPublished.model_construct(run=name, round=1, model=model, parent=parent),
    ]


FIRST, CHILD = run_of("first", 0, 1, "bern", "lyon"), run_of("child", 1, 2, "lyon")
WITHDRAWAL = SiteWithdrawn(run="first", user="bern", first_round=1)


def test_a_continued_run_contains_the_site_and_is_repeated_from_the_untrained_model() -> None:
    lineage = Lineage([*FIRST, *CHILD, WITHDRAWAL, *run_of("later", 2, 3, "lyon"), *run_of("clean", 0, 4, "lyon")])
    assert [run.started.run for run in lineage.containing("bern")] == ["first", "child", "later"]
    assert lineage.runs["later"].withdrawn_in(0) == {"bern"}
    assert not lineage.runs["first"].withdrawn_in(0)
    assert "--from first --round 0 --rounds 3 --sites lyon " in how_to_repeat(lineage.runs["later"], {"lyon"})


def test_the_deletion_of_a_run_does_not_hide_its_sites_in_later_models() -> None:
    deletion = Lineage([*FIRST, *CHILD]).record_of_deletion("first")
    child = Lineage([*CHILD, deletion, WITHDRAWAL]).runs["child"]
    assert child.withdrawn_in(1) == {"bern"}
    assert "was deleted" in how_to_repeat(child, {"lyon"})


def test_new_runs_of_a_site_that_is_invited_again_do_not_contain_its_withdrawn_data() -> None:
    assert not Lineage([*FIRST, WITHDRAWAL, *run_of("new", 0, 5, "bern")]).runs["new"].withdrawn_in(1)


async def test_no_run_starts_from_a_model_that_contains_a_withdrawn_site() -> None:
    bus = MemoryBus(EventLog(lambda: START), MemoryObjects())
    started = await start_run(bus, "first", config(users=2), sources())
    at_sites = started.config.model_copy(update={"sites": ("bern", "lyon"), "labelling": LabellingSpec(error_rate=0)})
    started = started.model_copy(update={"run": "heart", "config": at_sites})
    model = await bus.objects.put(b"trained")
    counts = {"updates": 2, "examples": 40, "strategy": "fedavg", "inputs_digest": model.sha256}
    await bus.publish(started)
    await bus.publish(ModelPublished(run="heart", round=1, model=model, parent=started.base_model, **counts))
    assert (await successor_with(bus, started, 1, Draft())).round == 1

    await bus.publish(SiteWithdrawn(run="heart", user="bern", first_round=1))
    with pytest.raises(SiteWithdrawnError, match="bern"):
        await successor_with(bus, started, 1, Draft())
    assert (await successor_with(bus, started, 0, Draft())).round == 0


def test_class_sums_in_the_server_state_go_too_but_momentum_stays() -> None:
    fates, state = Fates([WITHDRAWAL]), reference_to("5" * 64, 4, "")
    with_momentum = ModelPublished.model_construct(run="first", server_state=state)
    with_sums = with_momentum.model_copy(update={"head": HeadCounts.model_construct()})
    assert fates.released_by(with_sums) == [state.sha256]
    assert fates.released_by(with_momentum) == Fates([]).released_by(with_sums) == []


def test_other_updates_and_scores_that_pool_only_the_site_go_too() -> None:
    fates = Fates([WITHDRAWAL])
    for data, fate in (
        (FIRST[1], Fate.ERASED),
        (FIRST[2], Fate.RELEASED),
        (UserJoined(run="first", user="bern", examples=5), Fate.ERASED),
        (UserJoined(run="first", user="bern", problem="other_run"), Fate.KEPT),
        (ModelEvaluated.model_construct(run="first", round=1, users=("bern",)), Fate.ERASED),
        (ModelEvaluated.model_construct(run="first", round=2, users=("bern", "lyon")), Fate.KEPT),
        (None, Fate.ERASED),
    ):
        assert fates.of("ev.first.some.event.bern", data) is fate
