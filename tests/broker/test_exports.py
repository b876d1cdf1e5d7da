"""An export reads a run from its first event, follows it live to its end, and creates no duplicates."""

from __future__ import annotations

import asyncio
import struct
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.installation import PackageMissingError, install_command
from fedbus.bus.process.tasks import background
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.payload import Payload
from fedbus.reports.content import RoundReport
from fedbus.reports.exports import exporter as exporter_module
from fedbus.reports.exports.exporter import (
    EXPORT_TARGETS,
    Exporter,
    ExportUnknownError,
    export_run,
    export_runs,
    exporter,
)
from fedbus.reports.exports.otel import CollectorError
from fedbus.reports.exports.tracked_values import settings
from fedbus.reports.exports.trackers import TrackerRefusedError, TrackerUnavailableError
from fedbus.reports.tables import table_of
from fedbus.result_tables.typed import as_csv
from fedbus.runs.lookup import RunUnknownError
from fedbus.runs.views.run import RunView
from tests.conftest import wait_for
from tests.support.collector import collecting, tree
from tests.support.exporting import foreign
from tests.support.folders import files_in

ACCURACIES = [0.6785, 0.7255, 0.742]
"""Accuracies of the recorded run's base model and of its two rounds."""


class FakeExporter:
    """Records the calls of its methods."""

    hint = ""

    def __init__(self) -> None:
        self.calls: list[list[int]] = []
        self.ended: list[str] = []

    def begin(self, view: RunView) -> None:
        self.calls.append([])

    def take(self, rounds: Sequence[RoundReport], view: RunView) -> None:
        self.calls.append([row.round for row in rounds])

    def end(self, view: RunView) -> None:
        self.ended.append(view.status)


@pytest.fixture(autouse=True)
def _restore_no_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    """Undo after each test that an export to a loopback address adds the address to ``no_proxy``."""
    monkeypatch.setenv("no_proxy", "")


@pytest.fixture
def events(recorded_run: RecordingContent, unique_run: str) -> list[Payload]:
    """Return the events of the recorded run under a name that no other test uses."""
    return [stored.event.data.model_copy(update={"run": unique_run}) for stored in recorded_run.events]


async def test_existing_rounds_are_exported_at_once_and_later_ones_live(
    bus: Bus, events: list[Payload], unique_run: str
) -> None:
    first = next(at for at, event in enumerate(events) if isinstance(event, ModelEvaluated) and event.round == 1) + 1
    for event in events[:first]:
        await bus.publish(event)
    fake = FakeExporter()
    exporting = asyncio.create_task(export_run(bus, unique_run, fake))
    assert await wait_for(lambda: fake.calls[1:]) == [[0, 1]]
    assert not fake.ended
    for event in events[first:]:
        await bus.publish(event)
    assert (await asyncio.wait_for(exporting, 20)).status == "completed"
    assert fake.calls == [[], [0, 1], [2]]
    assert fake.ended == ["completed"]


async def test_an_interrupted_export_is_closed(
    bus: Bus, events: list[Payload], unique_run: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    await bus.publish(events[0])
    fake, has_begun = FakeExporter(), asyncio.Event()

    def no_rounds(_: RunView) -> list[RoundReport]:
        has_begun.set()
        return []

    # The export looks for rounds as soon as the exporter has begun.
    monkeypatch.setattr(exporter_module, "settled", no_rounds)
    exporting = asyncio.create_task(export_run(bus, unique_run, fake))
    async with asyncio.timeout(30):
        await has_begun.wait()
    exporting.cancel()
    await asyncio.wait({exporting})
    assert fake.ended == ["labelling"]


class FailingExporter(FakeExporter):
    """Raises each of the given errors once before it works."""

    def __init__(self, *failures: FedbusError) -> None:
        super().__init__()
        self.failures = list(failures)

    def take(self, rounds: Sequence[RoundReport], view: RunView) -> None:
        if self.failures:
            raise self.failures.pop()
        super().take(rounds, view)


async def test_a_tracker_that_is_unavailable_for_a_while_gets_each_round_once(
    bus: Bus, events: list[Payload], unique_run: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(exporter_module, "RETRY_S", 0.01)
    for event in events:
        await bus.publish(event)
    failing = FailingExporter(*[TrackerUnavailableError("it does not answer")] * 3)
    await export_run(bus, unique_run, failing)
    assert failing.calls == [[], [0, 1, 2]]
    assert failing.ended == ["completed"]
    assert caplog.text.count("it does not answer; retrying for 60 seconds") == 1


async def test_a_tracker_that_stays_unavailable_ends_the_export(
    bus: Bus, events: list[Payload], unique_run: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(exporter_module, "UNREACHABLE_S", 0.0)
    for event in events:
        await bus.publish(event)
    with pytest.raises(TrackerUnavailableError):
        await export_run(bus, unique_run, FailingExporter(TrackerUnavailableError("it does not answer")))


async def test_a_rejected_run_does_not_delay_the_exports_of_others(
    bus: Bus, events: list[Payload], unique_run: str
) -> None:
    rejecting, working = FailingExporter(TrackerRefusedError("no")), FakeExporter()
    exporters = {f"{unique_run}-1": rejecting, f"{unique_run}-2": working}
    async with background(export_runs(bus, lambda run: exporters.get(run) or FakeExporter())):
        for run in exporters:
            for event in events:
                await bus.publish(event.model_copy(update={"run": run}))
            await wait_for(lambda run=run: exporters[run].ended)  # type: ignore[misc]
    assert not rejecting.failures
    assert working.ended == ["completed"]


async def export_twice(bus: Bus, events: list[Payload], target: str, folder: Path) -> RunView:
    """Publish the run's events, and export the run two times."""
    for event in events:
        await bus.publish(event)
    for _ in range(2):
        view = await export_run(bus, events[0].run, exporter(target, events[0].run, folder))
    return view


async def test_csv_has_a_file_for_each_table(bus: Bus, events: list[Payload], unique_run: str, tmp_path: Path) -> None:
    view = await export_twice(bus, events, "csv", tmp_path)
    files = {path.name: path.read_text() for path in files_in(tmp_path / unique_run)}
    assert files == {f"{name}.csv": as_csv(table_of(view, name)) for name in ("rounds", "users", "clients", "classes")}
    assert files["rounds.csv"].splitlines()[1].startswith("0,0.6785,")


async def test_parquet_keeps_types_and_rows(bus: Bus, events: list[Payload], unique_run: str, tmp_path: Path) -> None:
    polars = pytest.importorskip("polars")
    view = await export_twice(bus, events, "parquet", tmp_path)
    rounds = polars.read_parquet(tmp_path / unique_run / "rounds.parquet")
    # The other fields are only for protected runs, those that estimate a number, and those with a backdoor.
    later = ["own_accuracy_before", "precision", "recall", "f1", "auc", "megabytes_up", "megabytes_down"]
    first = ["round", "accuracy", "loss", "mismatched_images", "trained_images", "updates_accepted", "updates_missing"]
    first += ["updates_rejected", "seconds", "evaluation_seconds", "model_sha256", "failed"]
    assert rounds.columns == [*first, *later]
    assert rounds.rows() == table_of(view, "rounds").rows
    assert str(polars.read_parquet(tmp_path / unique_run / "users.parquet")["assigned_at"].dtype.time_zone) == "UTC"


@foreign
async def test_tensorboard_reads_each_metric_once(
    bus: Bus, events: list[Payload], unique_run: str, tmp_path: Path
) -> None:
    accumulator = pytest.importorskip("tensorboard.backend.event_processing.event_accumulator")
    await export_twice(bus, events, "tensorboard", tmp_path)
    read = accumulator.EventAccumulator(str(tmp_path / unique_run)).Reload()
    accuracies = {tensor.step: tensor.tensor_proto.float_val[0] for tensor in read.Tensors("accuracy")}
    assert accuracies == pytest.approx(dict(enumerate(ACCURACIES)))
    assert [tensor.step for tensor in read.Tensors("updates_accepted")] == [1, 2]
    assert b"| training.epochs | 1 |" in read.Tensors("config")[0].tensor_proto.string_val[0]


@foreign
async def test_mlflow_has_one_run_with_each_metric_once(
    bus: Bus, events: list[Payload], unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tracking = pytest.importorskip("mlflow.tracking")
    # Use MLflow's file store: creating its database takes longer than all tests of this file.
    monkeypatch.setenv("MLFLOW_ALLOW_FILE_STORE", "true")
    monkeypatch.setenv("MLFLOW_TRACKING_URI", (tmp_path / "mlruns").as_uri())
    view = await export_twice(bus, events, "mlflow", tmp_path)
    client = tracking.MlflowClient()
    (run,) = client.search_runs([client.get_experiment_by_name("fedbus").experiment_id])
    assert (run.info.run_name, run.info.status) == (unique_run, "FINISHED")
    assert run.data.params == {name: str(value) for name, value in settings(view).items()}
    history = client.get_metric_history(run.info.run_id, "accuracy")
    assert [(metric.step, metric.value) for metric in history] == list(enumerate(ACCURACIES))


async def test_a_collector_that_rejects_spans_at_first_gets_each_trace_once(
    bus: Bus, events: list[Payload], unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(exporter_module, "RETRY_S", 0.01)
    with collecting() as collector:
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url)
        collector.refuses = True

        def exporter_of(run: str) -> Exporter:
            # The broker has runs of other tests, too.
            return exporter("otel", run, tmp_path) if run == unique_run else FakeExporter()

        async with background(export_runs(bus, exporter_of)):
            for event in events:
                await bus.publish(event)
            await wait_for(lambda: collector.refused > 1)
            assert not collector.spans
            collector.refuses = False
            await wait_for(lambda: len(collector.traces()) == 2)
            first = list(collector.traces().values())
        await export_run(bus, unique_run, exporter("otel", unique_run, tmp_path))
    for spans in first:
        assert tree(spans)["round"].count("task") == 4
    assert [span.span_id for span in collector.spans] == 2 * [span.span_id for spans in first for span in spans]


async def test_a_collector_that_rejects_all_spans_ends_the_export_with_its_address(
    bus: Bus, events: list[Payload], unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for event in events:
        await bus.publish(event)
    with collecting() as collector:
        collector.refuses = True
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url)
        with pytest.raises(CollectorError, match=collector.url):
            await export_run(bus, unique_run, exporter("otel", unique_run, tmp_path))


@pytest.mark.large
@foreign
async def test_wandb_works_without_a_key_and_keeps_one_folder(
    bus: Bus, events: list[Payload], unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    records = pytest.importorskip("wandb.proto.wandb_internal_pb2")
    for name in ("WANDB_API_KEY", "WANDB_MODE"):
        monkeypatch.delenv(name, raising=False)
    await export_twice(bus, events, "wandb", tmp_path)
    # A process of wandb completes the file after the run has closed. A program waits for it when it exits.
    pytest.importorskip("wandb").teardown()
    (file,) = tmp_path.glob(f"wandb/offline-run-*/run-{unique_run}.wandb")
    found = [records.Record.FromString(content) for content in log_records(file.read_bytes())]
    steps = [{"".join(item.nested_key) or item.key: item.value_json for item in step.history.item} for step in found]
    assert [float(step["accuracy"]) for step in steps if "accuracy" in step] == ACCURACIES


def log_records(content: bytes) -> Iterator[bytes]:
    """Yield the records of a LevelDB log: a header of 7 bytes, then blocks of 32 KiB with fragments of records."""
    block, position, record = 32 * 1024, 7, b""
    while position + 7 <= len(content):
        if block - position % block < 7:
            position += block - position % block
            continue
        size, kind = struct.unpack_from("<HB", content, position + 4)
        record += content[position + 7 : position + 7 + size]
        position += 7 + size
        if kind in (1, 4):
            yield record
            record = b""


@pytest.mark.parametrize(
    ("target", "package"),
    [
        ("mlflow", "mlflow"),
        ("otel", "opentelemetry"),
        ("parquet", "polars"),
        ("tensorboard", "tensorboard"),
        ("wandb", "wandb"),
    ],
)
def test_the_error_for_a_missing_package_names_the_extra_to_install(
    target: str, package: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    hidden: dict[str, Any] = {name: None for name in sys.modules if name.split(".")[0] == package} | {package: None}
    for name, nothing in hidden.items():
        monkeypatch.setitem(sys.modules, name, nothing)
    with pytest.raises(PackageMissingError) as caught:
        exporter(target, "run", tmp_path)
    assert caught.value.hint == install_command(f"fedbus[{target}]")


def test_the_error_for_an_unknown_target_lists_all_targets(tmp_path: Path) -> None:
    with pytest.raises(ExportUnknownError) as caught:
        exporter("excel", "run", tmp_path)
    assert all(target in caught.value.hint for target in EXPORT_TARGETS)


async def test_an_unknown_run_is_not_exported(bus: Bus, unique_run: str) -> None:
    with pytest.raises(RunUnknownError):
        await export_run(bus, unique_run, FakeExporter())
