"""The rules and settings of runs with visitors."""

from __future__ import annotations

import json
import tomllib
from dataclasses import replace
from datetime import timedelta

import pytest

import fedbus
from benchmarks.visitors.rounds import Crowd, in_groups
from fedbus.agents.core.client_protocol.open_places import OpenPlaces
from fedbus.agents.core.client_protocol.places import network_of
from fedbus.agents.core.rounds.protection_notices import NoiseTooStrongError, check_protected_start
from fedbus.agents.core.rounds.round_states import round_state
from fedbus.agents.core.rounds.submissions import Rejection
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA, DEFAULT_USERS_DATA, PACKAGES
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.api.run_settings import request_of
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.data.dataset import load_dataset
from fedbus.data.sites.schema_files import read_schema
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.run_toml import as_toml
from tests.support.builders import START, Stream, assigned, planned, run_started, submitted

YEARS_LATER = START + timedelta(days=1_000)


def config_of(model=None, **settings):
    return RunPreparer().prepare(replace(request_of({"visitors": 3, **settings}, None, model), is_live=True)).config


def round_with(clients: str, quorum: int = 3, **settings):
    state, stream = round_state(run_started(config_of(**settings)), 1), Stream()
    updates = [submitted(f"p{at}").model_copy(update={"client": name}) for at, name in enumerate(clients)]
    for data in (planned(3, quorum), *(assigned(f"p{at}") for at in range(3)), *updates):
        state.fold(stream.add(data))
    return state


@pytest.mark.parametrize("clients", ["", "ab"])
def test_a_round_waits_through_any_number_of_deadlines_without_a_timer(clients):
    state = round_with(clients)
    assert (state.decide(YEARS_LATER), state.next_decision_at()) == (None, None)


def test_protected_visitors_train_on_all_examples_so_that_their_time_reveals_no_errors():
    assert config_of().steps.select == "mismatched"
    assert config_of(visitors=100, protection=True).steps.select == "all"


@pytest.mark.parametrize("visitors", [5, 10, 97])
def test_too_few_protected_visitors_are_told_a_number_that_works(visitors):
    parameters = load_manifest(DEFAULT_ARTIFACTS).trainable_count
    with pytest.raises(NoiseTooStrongError) as refusal:
        check_protected_start(config_of(visitors=visitors, protection=True), parameters)
    assert refusal.value.hint.startswith("use 98 users in a round (`visitors.places`)")
    check_protected_start(config_of(visitors=98, protection=True), parameters)


def test_a_period_ends_only_with_the_quorum():
    period = {"quorum": 2, "asynchronous": {"period_s": 600}}
    assert round_with("a", **period).decide(YEARS_LATER) is None
    assert round_with("ab", **period).decide(START + timedelta(seconds=599)) is None
    assert round_with("ab", **period).decide(START + timedelta(seconds=600)).reason == "period"


def places_after(clients: str, *later, quorum: int = 2, **settings):
    """Return how many visitors a page takes as missing, and the end of the period."""
    places = OpenPlaces(config_of(**settings))
    updates = [submitted(f"p{at}").model_copy(update={"client": name}) for at, name in enumerate(clients)]
    for data in (planned(3, quorum), *updates, *later):
        places.fold(data)
    return places.described().missing, places.described().period_end


def test_pages_learn_what_the_quorum_lacks_and_when_the_period_ends():
    period, end = {"asynchronous": {"period_s": 600}}, START + timedelta(seconds=600)
    described = [places_after(clients, **period) for clients in ("", "aa", "ab", "abc")]
    assert described == [(2, end), (1, end), (0, end), (0, None)]
    assert places_after("ab", round_with("ab", 2, **period).decide(end), **period) == (0, None)
    assert places_after("a", quorum=3, **period) == (2, None)
    assert places_after("a") == (1, None)


@pytest.mark.parametrize(("code", "missing"), [("digest", 1), ("duplicate", 0)])
def test_a_visitor_is_missing_again_if_its_update_does_not_count(code, missing):
    update = submitted("p1").model_copy(update={"client": "b"})
    assert places_after("ab", Rejection(1, update, code, "why").as_event()) == (missing, None)


def test_a_visitor_counts_once_even_if_several_gateways_give_it_places():
    assert round_with("aab").decide(START).accepted == 2
    assert round_with("aaa").decide(START).code == "too_few"


def test_the_addresses_of_a_household_are_one_network():
    assert network_of("2001:db8::1") == network_of("2001:db8::ffff:2") != network_of("2001:db8:0:1::1")
    assert network_of("::ffff:192.0.2.1") == network_of("192.0.2.1") != network_of("::ffff:192.0.2.2")


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"users": 7}, "size of a round"),
        ({"asynchronous": {"buffer": 2}}, "size of a round"),
        ({"strategy": "scaffold"}, "keeps nothing"),
        ({"stop_after": 3}, "cannot falsify"),
        ({"sources": {"data": "photos"}}, "their own examples"),
        ({"classes": "a,b"}, "new head"),
        ({"classes": "a,A", "model": "nobody/nothing"}, "different names"),
        ({"visitors": {"per_address": 2}}, "their number"),
        ({"visitors": 0}, "visitors.places"),
        ({"rounds": 10_001}, "10000"),
        ({"protection": {"min_users": 3}}, "at least 10 visitors"),
    ],
)
def test_settings_that_cannot_work_are_refused(settings, message):
    with pytest.raises(FedbusError, match=message):
        config_of(**settings)


@pytest.mark.parametrize("model", [{}, {"model": "mlp"}])
def test_a_list_of_classes_is_refused_beside_a_schema(tmp_path, model):
    columns = [{"type": "number", "name": "age", "low": 0, "high": 90}]
    label = {"type": "classes", "name": "buys", "classes": ["no", "yes"]}
    (path := tmp_path / "schema.json").write_text(json.dumps({"columns": columns, "label": label}))
    with pytest.raises(WrongUsageError, match=r"sources\.classes"):
        config_of(sources={"like": path, "classes": "a,b", **model})


def test_the_schema_of_the_guide_is_scaled_by_its_ranges(tmp_path):
    guide = (PACKAGES / "docs/browsers/visitors.md").read_text()
    (path := tmp_path / "schema.json").write_text(guide.split("```json")[1].split("```")[0])
    assert read_schema(path)[0].scaling.mean == (25, 0, 0, 0)


def test_a_simulation_has_no_visitors():
    with pytest.raises(FedbusError, match="only a live run"):
        fedbus.simulate(visitors=3)


def test_the_run_file_starts_the_same_run():
    config = config_of(asynchronous={"period_s": 60}, examples_per_user=9)
    assert config_of(**tomllib.loads(as_toml(run_started(config)))) == config


@pytest.mark.large
async def test_the_model_learns_although_one_visitor_in_five_sends_the_largest_opposite_update():
    users, held_out = load_dataset(DEFAULT_USERS_DATA), load_dataset(DEFAULT_HELD_OUT_DATA)
    crowd = Crowd(DEFAULT_ARTIFACTS, (held_out.examples, held_out.labels))
    visitors = in_groups((users.examples[:1000], users.labels[:1000]), 10)

    base, *models = await crowd.teach(visitors, has_enemy=True)
    *_, unclipped = await crowd.teach(visitors[:5], has_enemy=True, clip_to_median=0, max_update_norm=1e9)

    latest = [await crowd.accuracy(model) for model in models[-5:]]
    assert await crowd.accuracy(unclipped) + 0.2 < await crowd.accuracy(base) < sum(latest) / 5 - 0.02
