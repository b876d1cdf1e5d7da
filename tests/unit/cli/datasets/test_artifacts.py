from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from transformers import ResNetConfig, ResNetForImageClassification
from typer.testing import CliRunner

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.errors import ArtifactIntegrityError, ExportError, ManifestError
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.model_input import read_model_input
from fedbus.artifacts.sources.image_classifier import load_base
from fedbus.artifacts.sources.language_models import is_language_model
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.cli import main
from fedbus.cli.main import app
from fedbus.data.dataset import UNLABELLED, load_dataset
from fedbus.data.errors import ClassNamesError
from fedbus.preparing.checks.data_checks import check_fit
from fedbus.preparing.checks.run_data import read_run_data
from fedbus.requests.sources import RunSources
from tests.support.builders import config
from tests.support.imagenet_names import CRANES, imagenet_like_names
from tests.unit.artifacts.conftest import tiny_model
from tests.unit.data.pictures import labels_by_picture, picture, save


@pytest.fixture(scope="module")
def model_folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("model")
    tiny_model(num_hidden_layers=1).save_pretrained(folder)
    return folder


@pytest.mark.large
def test_build_makes_a_folder_with_the_options_given(model_folder: Path, tmp_path: Path) -> None:
    labels = tmp_path / "labels.txt"
    labels.write_text("cat\ndog\n\n")
    options = "--train last-1 --optimizer adamw --learning-rate 0.002 --weight-decay 0.1 --clip-norm 1 --licence MIT"
    where = ["--model", str(model_folder), "-o", str(tmp_path / "out"), "--labels", str(labels)]
    result = CliRunner().invoke(app, ["artifacts", "build", *where, *options.split(), "--label-smoothing", "0.1"])
    assert result.exit_code == 0, result.exception
    assert "last-1" in result.stdout
    manifest = load_manifest(tmp_path / "out")
    assert manifest.model.classes == ("cat", "dog")
    assert manifest.model.licence == "MIT"
    assert manifest.optimizer.model_dump(exclude={"learning_rate_initializer"}) == {
        "kind": "adamw",
        "stateless": False,
        "learning_rate": 0.002,
        "weight_decay": 0.1,
        "clip_norm": 1.0,
    }


@pytest.mark.large
def test_show_reports_a_folder_and_finds_damage(model_folder: Path, tmp_path: Path) -> None:
    command = [
        "build",
        "--model",
        str(model_folder),
        "--train",
        "head",
        "--backbone-dtype",
        "int8",
        "-o",
        str(tmp_path),
    ]
    assert CliRunner().invoke(app, ["artifacts", *command]).exit_code == 0
    result = CliRunner().invoke(app, ["artifacts", "show", str(tmp_path)])
    assert result.exit_code == 0
    assert "85 of" in result.stdout
    assert "int8, activations within" in result.stdout
    (tmp_path / "trainable.f32").write_bytes(b"")
    assert isinstance(CliRunner().invoke(app, ["artifacts", "show", str(tmp_path)]).exception, ArtifactIntegrityError)


@pytest.mark.parametrize("option", ["--learning-rate=0", "--learning-rate=nan", "--label-smoothing=1", "--clip-norm=0"])
def test_numbers_out_of_range_are_refused(option: str, model_folder: Path, tmp_path: Path) -> None:
    command = ["build", "--model", str(model_folder), "--train", "head", "-o", str(tmp_path / "out"), option]
    result = CliRunner().invoke(app, ["artifacts", *command])
    assert isinstance(result.exception, ExportError)
    assert not (tmp_path / "out").exists()


def test_a_file_in_the_place_of_the_folder_is_refused(model_folder: Path, tmp_path: Path) -> None:
    (tmp_path / "out").write_text("in the way")
    command = ["build", "--model", str(model_folder), "--train", "head", "-o", str(tmp_path / "out")]
    assert isinstance(CliRunner().invoke(app, ["artifacts", *command]).exception, OutputTakenError)


def test_the_command_line_starts_without_torch() -> None:
    check = "import sys, fedbus.cli.datasets.artifacts; sys.exit(bool({'torch', 'transformers'} & {*sys.modules}))"
    subprocess.run([sys.executable, "-c", check], check=True, timeout=60)


def fedbus(*arguments: object) -> str:
    result = CliRunner(env={"COLUMNS": "200"}).invoke(main.app, [str(one) for one in arguments])
    assert result.exit_code == 0, result.exception
    return result.stdout


@pytest.mark.large
@pytest.mark.full
def test_a_model_with_two_classes_of_one_name_goes_all_the_way(tmp_path: Path) -> None:
    names = imagenet_like_names()
    ids = {name: index for index, name in enumerate(names)}
    tiny_model(num_hidden_layers=1, id2label=dict(enumerate(names)), label2id=ids).save_pretrained(tmp_path / "model")
    (tmp_path / "labels.txt").write_text("\n".join(names))
    for folder in ("crane", "crane (517)", "ski"):
        save(picture(1), tmp_path / "pictures" / folder / "1.png")

    built = fedbus("artifacts", "build", "--model", tmp_path / "model", "--train", "head", "-o", tmp_path / "a")
    assert "crane (134), crane (517): classes with the same name" in built
    fresh = tmp_path / "b"
    fedbus(
        *("artifacts", "build", "--model", tmp_path / "model", "--train", "head", "-o", fresh),
        *("--labels", tmp_path / "labels.txt"),
    )
    classes = load_manifest(tmp_path / "a").model.classes
    assert classes == load_manifest(fresh).model.classes
    assert [classes[index] for index in CRANES] == ["crane (134)", "crane (517)"]

    expected = {"crane/1.png": UNLABELLED, "crane (517)/1.png": 517, "ski/1.png": 795}
    for model in ("a", "model"):
        out = tmp_path / f"of {model}"
        said = fedbus("data", "prepare", tmp_path / "pictures", "-o", out, "--artifacts", tmp_path / model)
        assert "3 images of 8x8x3, 2 labelled with one of 1000 classes" in said
        assert "match several of the model: crane (may mean crane (134) or crane (517))" in said
        assert labels_by_picture(out) == expected
        check_fit(load_manifest(tmp_path / "a"), load_dataset(out), out)

    fedbus("data", "prepare", tmp_path / "pictures", "-o", tmp_path / "plain")
    fedbus("data", "export", tmp_path / "plain", "-o", tmp_path / "files")
    said = fedbus("data", "import-json", tmp_path / "files", "-o", tmp_path / "back", "--model", tmp_path / "a")
    assert "match several of the model: crane (may mean crane (134) or crane (517))" in said
    assert labels_by_picture(tmp_path / "back") == expected


def test_a_class_whose_name_no_client_takes_is_refused_wherever_it_comes_in(tmp_path: Path) -> None:
    names = ("a" * 201, "b")
    tiny_model(id2label=dict(enumerate(names)), label2id={name: at for at, name in enumerate(names)}).save_pretrained(
        tmp_path / "model"
    )
    command = ["build", "--model", str(tmp_path / "model"), "--train", "head", "-o", str(tmp_path / "a")]
    assert isinstance(CliRunner().invoke(app, ["artifacts", *command]).exception, ClassNamesError)
    with pytest.raises(ClassNamesError):
        read_model_input(tmp_path / "model")

    shutil.copytree(DEFAULT_ARTIFACTS, tmp_path / "b")
    manifest = json.loads((tmp_path / "b" / "manifest.json").read_text())
    manifest["model"]["classes"][0] = names[0]
    (tmp_path / "b" / "manifest.json").write_text(json.dumps(manifest))
    with pytest.raises(ManifestError, match="at most 200 characters"):
        read_run_data(config(), RunSources(tmp_path / "b"))


def test_a_model_of_another_kind_is_refused(tmp_path: Path) -> None:
    (tmp_path / "config.json").write_text('{"model_type": "bert"}')
    with pytest.raises(ExportError, match="'bert'"):
        load_base(str(tmp_path))


def test_a_model_that_is_nowhere_is_refused_in_a_line_and_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("huggingface_hub.constants.ENDPOINT", "http://127.0.0.1:1")
    source = "no-such-model-anywhere"
    assert not is_language_model(source)
    with pytest.raises(ExportError, match=f"folder .{source}.*Hugging Face hub") as refused:
        load_base(source)
    assert "\n" not in refused.value.message
    assert "Retry" not in caplog.text
    (tmp_path / "config.json").write_text("nothing")
    with pytest.raises(ExportError, match="cannot load") as refused:
        load_base(str(tmp_path))
    assert "\n" not in refused.value.message


def test_a_model_that_says_no_size_is_refused_with_what_to_write(tmp_path: Path) -> None:
    config = ResNetConfig(embedding_size=4, hidden_sizes=[4], depths=[1], layer_type="basic")
    ResNetForImageClassification(config).save_pretrained(tmp_path)
    with pytest.raises(ExportError, match="the image size of") as refused:
        load_base(str(tmp_path)).describe(1)
    assert refused.value.hint is not None
    (tmp_path / "preprocessor_config.json").write_text("{" + refused.value.hint.partition("{")[2])
    assert load_base(str(tmp_path)).image_size == 64


def test_a_model_without_a_head_needs_class_names(tmp_path: Path) -> None:
    model = tiny_model()
    weights = {name: value for name, value in model.state_dict().items() if not name.startswith("classifier.")}
    model.save_pretrained(tmp_path, state_dict=weights)
    with pytest.raises(ExportError, match="no classification head"):
        load_base(str(tmp_path))
    assert load_base(str(tmp_path), classes=["cat", "dog"]).classes == ("cat", "dog")


def test_a_model_that_lacks_weights_is_refused(tmp_path: Path) -> None:
    model = tiny_model()
    weights = {name: value for name, value in model.state_dict().items() if "layernorm_after" not in name}
    model.save_pretrained(tmp_path, state_dict=weights)
    with pytest.raises(ExportError, match=r"lacks weights: vit.*layernorm_after"):
        load_base(str(tmp_path))


@pytest.mark.parametrize("damage", ["cut", "header", "empty", "text"])
def test_damaged_weights_are_refused_with_a_typed_error(damage: str, tmp_path: Path) -> None:
    tiny_model().save_pretrained(tmp_path)
    weights = tmp_path / "model.safetensors"
    whole = weights.read_bytes()
    weights.write_bytes(
        {"cut": whole[:-9], "header": whole[:12] + b"?" + whole[13:], "empty": b"", "text": b"git"}[damage]
    )
    with pytest.raises(ExportError, match="cannot load") as caught:
        load_base(str(tmp_path))
    assert "save_pretrained" in caught.value.hint


def test_weights_of_another_shape_are_refused(tmp_path: Path) -> None:
    tiny_model().save_pretrained(tmp_path)
    config = json.loads((tmp_path / "config.json").read_text())
    (tmp_path / "config.json").write_text(json.dumps({**config, "hidden_size": 32}))
    with pytest.raises(ExportError, match="cannot load"):
        load_base(str(tmp_path))


def test_a_processor_for_other_pictures_than_the_models_is_refused(tmp_path: Path) -> None:
    tiny_model().save_pretrained(tmp_path)
    (tmp_path / "preprocessor_config.json").write_text(json.dumps({"size": {"height": 16, "width": 16}}))
    with pytest.raises(ExportError, match=r"16 x 16.* 8 x 8"):
        load_base(str(tmp_path))


@pytest.mark.large
@pytest.mark.full
def test_a_layer_alone_is_one_layer(tmp_path: Path) -> None:
    (tmp_path / "mine.py").write_text(
        "import fedbus, torch\n"
        "def model():\n"
        "    layers = torch.nn.Linear(4, 3), torch.nn.BatchNorm1d(3), torch.nn.Dropout(0.5)\n"
        "    return fedbus.Model(torch.nn.Sequential(*layers), fedbus.Vectors(4), classes=3)\n"
    )
    source, out = f"{tmp_path / 'mine.py'}:model", str(tmp_path / "out")
    result = CliRunner().invoke(app, ["artifacts", "build", "--model", source, "--train", "full", "-o", out])
    assert result.exit_code == 0, result.exception
    assert "in 1 layer: means and variances" in result.stdout
    assert "off in 1 layer, so" in result.stdout
