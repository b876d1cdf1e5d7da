"""A run reports at its start what it changes or leaves out of a person's data. The sample's defaults stay with it."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from typer.testing import CliRunner

import fedbus
from fedbus.agents.core.schemas.spelling import as_options
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_USERS_DATA
from fedbus.agents.runtime.driver import without_waiting
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.cli.main import app
from fedbus.dashboard.forms.new_run import read_form
from fedbus.data.dataset import DatasetManifest, ExampleEntry, load_dataset, write_dataset
from fedbus.preparing.notices.start_notices import start_notices
from fedbus.requests.sources import RunSources, objects_of
from fedbus.starting.begin import start_run
from fedbus.starting.from_run import successor_of
from fedbus.testing import START
from tests.support.resolving import resolve_settings

UNUSED = "The run uses 6 of the 30 training examples of mine"


def said(**settings: Any) -> list[str]:
    return [notice.text for notice in without_waiting(start_notices(resolve_settings(settings, Path())))]


def table(folder: Path, labels: str, owners: Sequence[str] = ()) -> Path:
    """Write a dataset with one example for each letter of ``labels``."""
    header = DatasetManifest(name="rows", licence="", notice="", classes=("a", "b", "c"), values=1)
    entries = [
        ExampleEntry(id=str(at), source="", label=label, user=owners[at] if owners else None)
        for at, label in enumerate(labels)
    ]
    write_dataset(folder, header, entries, np.zeros((len(labels), 1), np.float32))
    return folder


@pytest.fixture(scope="module")
def own(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a person's dataset of 30 images that fit the bundled model, with held-out ones beside it."""
    folder, sample = tmp_path_factory.mktemp("own"), load_dataset(DEFAULT_USERS_DATA)
    header = sample.manifest.model_copy(update={"name": "mine"})
    for name in ("users", "held_out"):
        write_dataset(folder / name, header, sample.manifest.entries[:30], sample.examples[:30])
    return folder / "users"


@pytest.mark.parametrize(
    ("labels", "owners", "chosen", "expected"),
    [
        ("ab" * 6, "", (3, 4, "iid"), None),
        ("ab" * 6, "", (2, 2, "in-order"), "4 of the 12 training examples of rows; to use more, set --examples 6."),
        ("ab" * 6, "", (5, 2, "shards:2"), "10 of the 12 training examples of rows; to use more, set --examples 3."),
        ("aaaabc", "", (2, 2, "in-order"), "4 of the 6 training examples of rows, and none with the label b, c;"),
        ("aabbcc", "", (2, 3, "label-quantity:1"), "4 of the 6 training examples of rows, and none with the label c;"),
        ("aaaaaa", "xxxyyz", (3, 3, "by-user"), None),
        ("aaaaaa", "xxxyyz", (2, 3, "by-user"), "5 of the 6 training examples of rows; to use more, set --users 3."),
        ("aaaaaa", "xxxyyz", (2, 1, "by-user"), "2 of the 6 training examples of rows; to use more, set --users 3 and"),
        ("aaaaaa", "xxxyyz", (2, 4, "by-user:2"), "5 of the 6 training examples of rows; to use more, change --users"),
        # The start refuses this partition.
        ("ab", "", (2, 2, "iid"), None),
    ],
)
def test_unused_examples_and_classes_are_counted(
    labels: str, owners: str, chosen: tuple[int, int, str], expected: str | None, tmp_path: Path
) -> None:
    sources = {"data": table(tmp_path, labels, owners), "partition": chosen[2]}
    lines = said(users=chosen[0], examples_per_user=chosen[1], sources=sources)
    assert [f"The run uses {expected}" in as_options(line) for line in lines] == ([True] if expected else [])


def test_thousands_of_owners_share_the_users(tmp_path: Path) -> None:
    data = table(tmp_path, "ab" * 600, [f"patient {at}" for at in range(1200)])
    assert said(sources={"data": data}) == []
    assert said(users=100, examples_per_user=12, sources={"data": data, "partition": "by-user:12"}) == []


def test_rows_that_the_preparation_skipped_are_counted(tmp_path: Path) -> None:
    rows = [f"{at * at % 53},{'' if at in (3, 17) else 'ab'[at % 2]}" for at in range(22)]
    (tmp_path / "gaps.csv").write_text("\n".join(["age,label", *rows]))
    data = fedbus.prepare(tmp_path / "gaps.csv", tmp_path / "data")
    (line,) = said(users=1, examples_per_user=data.summary.examples, sources={"data": data.folder / "users"})
    assert line.startswith("Preparing gaps.csv skipped 2 of its rows or files, such as ")


def test_the_sample_has_wrong_labels_and_no_notice() -> None:
    assert resolve_settings({"users": 3}, Path()).config.labelling.error_rate == 0.05
    assert said(users=3) == []


async def test_stored_data_get_no_wrong_labels_unless_an_earlier_run_had_them() -> None:
    bus = MemoryBus(EventLog(lambda: START), MemoryObjects())

    file = resolve_settings({"users": 2, "labelling": {"error_rate": 0.1}}, Path())
    started = await start_run(bus, "sample", file.config, file.sources)

    stored = resolve_settings({"users": 2, "objects": objects_of(started).model_dump()}, Path())
    assert stored.config.labelling.error_rate == 0
    successor = (await successor_of(bus, started, 0, {})).prepared
    assert successor.config.labelling.error_rate == 0.1
    assert await start_notices(successor, bus.objects) == []


def test_simulate_prints_the_notice_for_options_and_for_a_run_file(own: Path, tmp_path: Path) -> None:
    file = tmp_path / "run.toml"
    file.write_text(f"users = 2\nexamples_per_user = 3\nrounds = 1\nsources.data = '{own}'")
    for options in (["--data", str(own), "--users=2", "--examples=3", "--rounds=1"], ["--config", str(file)]):
        assert CliRunner().invoke(app, ["simulate", "--workers=1", *options]).stderr.count(UNUSED) == 1


def test_a_sweep_prints_each_notice_once(own: Path, tmp_path: Path) -> None:
    file = tmp_path / "sweep.toml"
    base = f"users = 2\nexamples_per_user = 3\nsources.data = '{own}'"
    file.write_text(f"seeds = 2\n{base}\n[grid]\n'labelling.error_rate' = [0, 0.1]")
    output = CliRunner().invoke(app, ["sweep", str(file), "--dry-run"]).output
    assert output.count(UNUSED) == 1


def test_a_program_logs_the_notice(own: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("WARNING")
    settings: dict[str, Any] = {"data": own, "users": 2, "examples_per_user": 3, "rounds": 1, "workers": 1}
    fedbus.simulate(train=lambda parameters, _: parameters, own_data=True, **settings)
    assert caplog.messages == []
    fedbus.simulate(train=lambda parameters, _: parameters, **settings)
    assert [(each.levelname, each.message.startswith(UNUSED)) for each in caplog.records] == [("WARNING", True)]


def test_the_form_of_the_dashboard_has_the_notice(own: Path) -> None:
    run = read_form({"users": "2", "images_per_user": "3"}, RunSources(DEFAULT_ARTIFACTS, own)).run
    assert run is not None
    (notice,) = without_waiting(start_notices(run))
    assert notice.text.startswith(UNUSED)


def test_a_run_warns_that_a_vision_model_would_see_tiny_images(own: Path) -> None:
    notices = said(sources={"data": str(own)}, users=2, images_per_user=3, labelling={"provider": "openai"})
    assert any("sees only the prepared 28 x 28 grey pixels" in notice for notice in notices)
