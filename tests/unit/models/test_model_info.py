"""A program that knows only the exported files has the accuracy that fedbus has measured."""

import json
import math
import re

import numpy as np
import pytest
from safetensors.numpy import load_file

import fedbus
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.artifacts.engines.sessions import InferenceSession
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.data.dataset import load_dataset
from fedbus.models.export import check_model_outputs, write_model
from fedbus.models.run_model import ExportFormat, fetched_model
from tests.support.small_data import few_held_out
from tests.unit.simulation.test_simulate import events_of, shifted, simulated, small


async def export_each(bus, started, forms, folder):
    """Export the newest model into a folder for each format, and return its accuracy."""
    async with fetched_model(bus, started, None) as model:
        for form in forms:
            write_model(model, folder / form, [form])
    return model.score.accuracy


async def test_every_format_has_the_classes_and_the_preprocessing_of_images(tmp_path):
    run = simulated(small(rounds=1, best_by="recall:bag", stop_after=1), train=shifted)
    forms = (ExportFormat.ONNX, ExportFormat.ADAPTER, ExportFormat.RAW)
    accuracy = await export_each(run.bus, run.started, forms, tmp_path)
    (text,) = {(tmp_path / form / "model_info.json").read_text() for form in forms}
    info, held_out = json.loads(text), load_dataset(few_held_out())
    assert info["classes"] != sorted(info["classes"])
    pixels = ((held_out.examples / 255 - info["mean"]) / info["std"]).transpose(0, 3, 1, 2).astype("float32")
    (logits,) = InferenceSession(str(tmp_path / "onnx" / "inference.onnx")).run(None, {"pixel_values": pixels})
    predicted = np.array(info["classes"])[logits.argmax(axis=1)]
    assert np.mean(predicted == [entry.label for entry in held_out.manifest.entries]) == accuracy

    reported = events_of(run, ModelEvaluated)[-1].updated_halves.report.of_class
    assert f"It has recall of bag {reported:.1%}." in (tmp_path / "raw" / "README.md").read_text()

    check_model_outputs(tmp_path / "onnx")
    (tmp_path / "model_info.json").write_text('{"mine": 1}')
    with pytest.raises(OutputTakenError):
        check_model_outputs(tmp_path)


@pytest.mark.large
async def test_the_weights_alone_predict_for_the_rows_of_a_table(tmp_path, monkeypatch):
    draw, names = np.random.default_rng(0), ("2", "10", "1")
    towns, classes = draw.choice(["Bonn", "Ulm"], 600), draw.integers(0, 3, 600)
    rows = [f"{draw.normal(500 + 80 * at, 50):.4f},{town},{names[at]}" for town, at in zip(towns, classes, strict=True)]
    for name, part in (("first.csv", rows[:400]), ("rows.csv", rows[400:])):
        (tmp_path / name).write_text("\n".join(["price,town,label", *part]))
    data = fedbus.prepare(tmp_path / "first.csv", tmp_path / "data", held_out=tmp_path / "rows.csv", predict="classes")
    run = fedbus.simulate(data=data, model=data.suggest_model(), users=4, rounds=5, workers=1, stop_after=5)
    forms = (ExportFormat.SAFETENSORS, ExportFormat.RAW)
    accuracy = await export_each(run._bus, run.view.started, forms, tmp_path)
    assert accuracy > 0.6

    for form in forms:
        folder, program = tmp_path / form, {}
        monkeypatch.chdir(folder)
        (folder / "rows.csv").write_text((tmp_path / "rows.csv").read_text())
        exec(re.search(r"```python\n(.*?)```", (folder / "README.md").read_text(), re.DOTALL)[1], program)
        info = json.loads((folder / "model_info.json").read_text())
        if form == ExportFormat.RAW:
            raw = np.fromfile("parameters.f32", "<f4")
            tensors = [
                raw[each["offset"] :][: np.prod(each["shape"])].reshape(each["shape"]) for each in info["trained"]
            ]
        else:
            tensors = [load_file("model.safetensors")[each["name"]] for each in info["trained"]]
        hidden, hidden_bias, head, head_bias = tensors
        values = (program["examples"] - info["scaling"]["mean"]) / info["scaling"]["deviation"]
        assert [layer.partition("(")[0] for layer in info["layers"]] == ["TableFeatures", "Linear", "GELU", "Linear"]
        features = info["layers"][0].removeprefix("TableFeatures")
        values = np.array([eval(features, {"x": row, "asinh": math.asinh}) for row in values])
        values = values @ hidden.T + hidden_bias
        logits = values * (1 + np.vectorize(math.erf)(values / math.sqrt(2))) / 2 @ head.T + head_bias
        predicted = np.array(info["classes"])[logits.argmax(axis=1)]
        assert np.mean(predicted == [names[at] for at in classes[400:]]) == accuracy
