"""A run's model can be exported in every format, and all formats give the same predictions."""

from __future__ import annotations

import asyncio
import hashlib
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from typer.testing import CliRunner

from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, RunStarted
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.errors import ModelExportError
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.recording.files import bus_of, load_recording
from fedbus.cli.main import app
from fedbus.data.dataset import load_dataset
from fedbus.data.user_dataset import encode_examples
from fedbus.models.comparison import compare_models
from fedbus.models.export import check_model_outputs, write_model
from fedbus.models.run_model import ExportFormat, fetched_model
from fedbus.replays.summary_recording import record_run
from fedbus.runs.models import ModelUnknownError, listed
from fedbus.starting.begin import start_run
from tests.support.builders import config
from tests.support.folders import names_in
from tests.support.small_data import sources


@pytest.fixture
def labelled_images(tmp_path: Path) -> Path:
    """Return a file with a hundred labelled held-out images."""
    sample = load_dataset(sources().evaluated_on)
    path = tmp_path / "images.safetensors"
    path.write_bytes(encode_examples(sample.images[:100], sample.labels[:100]))
    return path


async def started(bus: Bus, run: str) -> RunStarted:
    """Start a run with the default model, and publish models of two rounds."""
    event = await start_run(bus, run, config(rounds=2, users=1), sources())
    base = np.frombuffer(await bus.objects.get(event.base_model), "<f4")
    for number in (1, 2):
        model = await bus.objects.put((base * (1 - number / 10)).astype("<f4").tobytes())
        await bus.publish(
            ModelPublished(
                run=run,
                round=number,
                model=model,
                parent=event.base_model,
                inputs_digest=model.sha256,
                strategy="fedavg",
                updates=1,
                examples=1,
            )
        )
    return event


@pytest.mark.parametrize(
    ("rounds", "text"),
    [((0,), "only round 0, the base"), ((0, 1), "0 (its base), 1"), ((2, 0, 1), ", 1, 2"), ((0, 1, 2, 3), ", 1 to 3")],
)
def test_the_rounds_that_have_a_model_are_listed(rounds: tuple[int, ...], text: str) -> None:
    assert text in listed(rounds)


async def test_a_model_can_be_exported_from_a_summary_of_its_run(bus: Bus, unique_run: str, tmp_path: Path) -> None:
    event = await started(bus, unique_run)
    await record_run(bus, unique_run, tmp_path / "run.jsonl", include="summary")
    recording = load_recording(tmp_path / "run.jsonl")
    async with fetched_model(bus_of(recording), event, None) as recorded, fetched_model(bus, event, None) as model:
        assert (recorded.round, recorded.sha256) == (2, model.sha256)


async def test_all_formats_of_a_model_give_the_same_predictions(
    bus: Bus, unique_run: str, tmp_path: Path, labelled_images: Path
) -> None:
    event = await started(bus, unique_run)
    async with fetched_model(bus, event, None) as model:
        write_model(model, tmp_path / "whole", bases=(DEFAULT_ARTIFACTS,))
        write_model(model, tmp_path / "adapter", [ExportFormat.ADAPTER])
    assert model.round == 2
    raw = tmp_path / "whole" / "parameters.f32"
    assert hashlib.sha256(raw.read_bytes()).hexdigest() == model.sha256
    for other in (tmp_path / "whole" / "inference.onnx", tmp_path / "whole", tmp_path / "adapter"):
        result = await asyncio.to_thread(compare_models, raw, other, labelled_images, artifacts=DEFAULT_ARTIFACTS)
        assert result.same_prediction == 100, other
        assert result.a.score.loss == pytest.approx(result.b.score.loss, abs=1e-4)


async def test_only_an_earlier_export_can_be_overwritten(bus: Bus, unique_run: str, tmp_path: Path) -> None:
    event = await started(bus, unique_run)
    async with fetched_model(bus, event, None) as model:
        for form in (ExportFormat.ONNX, ExportFormat.ADAPTER, ExportFormat.RAW):
            out = tmp_path / form.value
            check_model_outputs(out, [form])
            write_model(model, out, [form])
            check_model_outputs(out, [form])


async def test_the_model_of_any_round_can_be_exported_and_an_unknown_round_is_rejected(
    bus: Bus, unique_run: str, tmp_path: Path
) -> None:
    event = await started(bus, unique_run)
    for number in (0, 1):
        async with fetched_model(bus, event, number) as model:
            write_model(model, tmp_path / str(number), [ExportFormat.RAW])
    assert (tmp_path / "0" / "parameters.f32").read_bytes() == (DEFAULT_ARTIFACTS / "trainable.f32").read_bytes()
    assert (tmp_path / "1" / "parameters.f32").read_bytes() != (tmp_path / "0" / "parameters.f32").read_bytes()
    with pytest.raises(ModelUnknownError, match="round 3"):
        async with fetched_model(bus, event, 3):
            pass


async def evaluate(
    bus: Bus, event: RunStarted, accuracies: dict[int, float], halves: dict[int, tuple[float, float]] | None = None
) -> None:
    """Publish scores of a run's models, and optionally those on the halves for the selection and for the report."""
    base = Score(accuracy=0.5, loss=1)
    both = {
        number: Halves(selection=Score(accuracy=selection, loss=1), report=Score(accuracy=report, loss=1))
        for number, (selection, report) in (halves or {}).items()
    }
    for number, accuracy in accuracies.items():
        model = event.base_model
        await bus.publish(
            ModelEvaluated(
                run=event.run,
                round=number,
                model=model.sha256,
                images=100,
                base=base,
                updated=Score(accuracy=accuracy, loss=1),
                base_halves=both.get(0),
                updated_halves=both.get(number),
                details=model,
            )
        )


async def test_the_best_model_can_be_exported_and_exporting_a_worse_one_gives_a_warning(
    bus: Bus, nats: EmbeddedServer, unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    event = await started(bus, unique_run)
    monkeypatch.setenv("NATS_URL", nats.settings.url)
    monkeypatch.setenv("NATS_TOKEN", nats.settings.token.get_secret_value())

    async def export(*options: str) -> str:
        arguments = ["model", "export", unique_run, "-o", str(tmp_path / "out"), "--format", "raw", *options]
        result = await asyncio.to_thread(CliRunner().invoke, app, arguments)
        if result.exit_code:
            raise result.exception or AssertionError(result.output)
        return result.output

    with pytest.raises(ModelUnknownError, match="has been evaluated"):
        await export("--round", "best")
    await evaluate(bus, event, {1: 0.71, 2: 0.417})
    assert "round 2 has an accuracy of 41.7%, and round 1 71.0%: --round best selects that one" in await export()
    card = tmp_path / "out" / "README.md"
    assert "The best model of this run is the one after round 1, with an accuracy of 71.0%" in card.read_text()
    assert "the model of round 1, accuracy 71.0%" in await export("--round", "best")
    assert "round 1 of the fedbus run" in card.read_text()
    assert "selected by its accuracy on the same examples" in card.read_text()
    assert "--round best" not in await export("--round", "2")


async def test_the_card_has_the_score_on_examples_that_did_not_select_the_model(
    bus: Bus, unique_run: str, tmp_path: Path
) -> None:
    event = await started(bus, unique_run)
    await evaluate(bus, event, {1: 0.7, 2: 0.75}, {0: (0.5, 0.5), 1: (0.8, 0.6), 2: (0.7, 0.8)})
    async with fetched_model(bus, event, "best") as model:
        write_model(model, tmp_path, [ExportFormat.RAW])
    card = (tmp_path / "README.md").read_text()
    assert model.round == 1
    assert "Accuracy on the test split: 60.0%" in card
    assert "70.0%" not in card


async def test_without_the_base_models_config_nothing_is_written(bus: Bus, unique_run: str, tmp_path: Path) -> None:
    event = await started(bus, unique_run)
    async with fetched_model(bus, event, None) as model:
        base = {name: value for name, value in model.manifest.base.items() if name != "config"}
        without_config = replace(model, manifest=model.manifest.model_copy(update={"base": base}))
        with pytest.raises(ModelExportError, match="base model") as caught:
            write_model(without_config, tmp_path / "out", bases=(tmp_path,))
    assert "--base" in caught.value.hint
    assert not (tmp_path / "out").exists()


async def test_the_command_reports_a_format_that_is_not_possible(
    bus: Bus, nats: EmbeddedServer, unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    await started(bus, unique_run)
    monkeypatch.setenv("NATS_URL", nats.settings.url)
    monkeypatch.setenv("NATS_TOKEN", nats.settings.token.get_secret_value())

    def fail(*_: object) -> None:
        raise ModelExportError("LoRA cannot be merged into a layer")

    out = tmp_path / "out"
    complete = await asyncio.to_thread(CliRunner().invoke, app, ["model", "export", unique_run, "-o", str(out)])
    assert complete.exit_code == 0, complete.exception
    assert {path.name for path in out.iterdir()} >= {"model.safetensors", "inference.onnx", "parameters.f32"}
    monkeypatch.setattr("fedbus.models.export.whole_tensors", fail)
    partial = await asyncio.to_thread(
        CliRunner().invoke, app, ["model", "export", unique_run, "-o", str(tmp_path / "partial")]
    )
    assert "not exported as safetensors: LoRA cannot be merged into a layer" in partial.output
    assert set(names_in(tmp_path / "partial")) == {
        "inference.onnx",
        "parameters.f32",
        "model_info.json",
        "README.md",
    }
