"""The folder of an edge site: its users and examples, and errors about invalid folders."""

from __future__ import annotations

from pathlib import Path

import pytest
from pydantic import TypeAdapter, ValidationError

from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.agents.runtime.location import EDGE_FILE, TRUTH_FILE, EdgeUnknownError, Location, read_edge
from fedbus.bus.broker.leaf import HubAddressError, hub_url, hub_urls
from fedbus.bus.client import Bus
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.schemas.values import SiteName
from fedbus.data.dataset import load_dataset
from fedbus.data.user_dataset import decode_examples
from fedbus.tools.run_control.data_checks import DataMismatchError
from fedbus.tools.run_control.edge_setup import make_edge
from fedbus.tools.run_control.run_data import read_sources
from fedbus.tools.run_control.run_sources import RunSources
from tests.support.builders import config

OWNED = [[3, 1], [2]]


def test_a_site_reads_back_and_its_file_for_the_hub_has_no_labels(tmp_path: Path) -> None:
    edge_users = make_edge("lyon", load_dataset(DEFAULT_USERS_DATA), OWNED, tmp_path)
    assert read_edge(tmp_path) == read_edge(tmp_path / EDGE_FILE) == edge_users
    assert [user.user for user in edge_users.users] == ["lyon-000", "lyon-001"]
    assert {user.shard.edge for user in edge_users.users} == {"lyon"}
    assert "lyon-000" in (tmp_path / TRUTH_FILE).read_text()
    assert set(edge_users.model_dump()) == {"site", "form", "classes", "users", "scaling", "examples"}


async def test_a_site_reads_its_examples_whole_and_in_parts(tmp_path: Path, bus: Bus) -> None:
    sample = load_dataset(DEFAULT_USERS_DATA)
    shard = make_edge("lyon", sample, OWNED, tmp_path).users[0].shard
    location = Location("lyon", tmp_path)
    whole = await location.examples(bus, shard)
    assert (decode_examples(whole)[0] == sample.images[OWNED[0]]).all()
    assert b"".join([part async for part in location.stream(shard, start=5, end=shard.size - 1)]) == whole[5:-1]
    assert location.find(shard.sha256) == shard
    assert location.has(shard)
    assert not Location().has(shard)
    assert Location().find(shard.sha256) is None

    (tmp_path / shard.name).write_bytes(whole[:-1] + b"?")
    with pytest.raises(ObjectCorruptError):
        await location.examples(bus, shard)
    (tmp_path / shard.name).unlink()
    with pytest.raises(ObjectMissingError, match=r"lyon.*no examples"):
        location.check(shard)


def test_a_run_accepts_only_sites_that_fit_its_users_and_model(tmp_path: Path) -> None:
    sample = load_dataset(DEFAULT_USERS_DATA)
    for name in ("lyon", "user"):
        make_edge(name, sample, OWNED, tmp_path / name)
    edge_users = make_edge("small", sample, OWNED, tmp_path / "small").model_copy(update={"form": "images of 8x8x1"})
    (tmp_path / "small" / EDGE_FILE).write_text(edge_users.model_dump_json())
    lyon, user, small = (tmp_path / name for name in ("lyon", "user", "small"))
    read = read_sources(config(users=3), RunSources(edges=(lyon,)))
    assert (len(read.owned), [user.user for user in read.at_edges]) == (1, ["lyon-000", "lyon-001"])
    assert read_sources(config(users=2), RunSources(edges=(lyon,))).owned == []
    for users, sites, why in (
        (1, (lyon,), "the run has 1 users, but its sites have 2"),
        (4, (lyon, tmp_path / "lyon" / EDGE_FILE), "user lyon-000 of .* is already in the run"),
        (3, (user,), "user user-000 of .* is already in the run"),
        (2, (small,), "the model takes images of 28x28x1"),
    ):
        with pytest.raises(DataMismatchError, match=why):
            read_sources(config(users=users), RunSources(edges=sites))


@pytest.mark.parametrize("content", [None, "{}", '{"site": "lyon"}'])
def test_a_folder_without_a_valid_site_file_is_refused(tmp_path: Path, content: str | None) -> None:
    if content is not None:
        (tmp_path / EDGE_FILE).write_text(content)
    with pytest.raises(EdgeUnknownError, match=EDGE_FILE) as raised:
        read_edge(tmp_path)
    assert "fedbus site prepare" in raised.value.hint


def test_a_sites_name_has_forty_characters_at_most() -> None:
    names = TypeAdapter(SiteName)
    assert names.validate_python("a" * 40)
    with pytest.raises(ValidationError):
        names.validate_python("a" * 41)


@pytest.mark.parametrize("text", ["", "hub", "nats://hub:7422", "http://site:x@hub:7422", "nats://site:x@hub:port"])
def test_an_address_of_a_hub_without_port_or_login_is_refused(text: str) -> None:
    first, second = hub_url("a", 1, "x"), hub_url("b", 2, "x")
    assert hub_urls(f"{first}, {second}") == [first, second]
    with pytest.raises(HubAddressError):
        hub_urls(text)
