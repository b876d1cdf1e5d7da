"""The README.md of an exported model has programs for inference that give the same results as fedbus."""

from __future__ import annotations

import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import yaml
from PIL import Image

from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.side_by_side import SideBySide, pooled_side_by_side
from fedbus.agents.core.views.best import ScoredRound
from fedbus.agents.core.views.side_by_side import figures_text, remarks_on, unconfirmed_text
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.image_prediction import InferenceModel
from fedbus.artifacts.exported.image_program import PICTURE
from fedbus.artifacts.exported.pretrained import write_card
from fedbus.artifacts.exported.usage import usage_section
from fedbus.artifacts.manifest import ArtifactManifest, artifact_paths, load_manifest
from fedbus.artifacts.model_input import input_of
from fedbus.artifacts.model_specs import VectorSpec
from fedbus.artifacts.weights import read_weights
from fedbus.data.images.decoding import read_image
from fedbus.data.tables.schema import Scaling
from fedbus.models.description import introduction
from fedbus.models.export import DEFAULT_FORMS, INFERENCE, possible_formats, write_model
from fedbus.models.run_model import ExportFormat, RunModel

CROPPING = {"size": {"shortest_edge": 32}, "do_center_crop": True, "crop_size": 28, "resample": 3}


def save_image(folder: Path) -> Path:
    """Save a colour image with an almost transparent left half and an EXIF orientation, as cameras write it."""
    y, x = np.mgrid[0:90, 0:120]
    pixels = np.stack([x * 2, y * 2, 255 - x - y, np.where(x < 60, 20, 255)], axis=-1).astype(np.uint8)
    exif = Image.Exif()
    exif[0x0112] = 6
    Image.fromarray(pixels).save(folder / PICTURE, "PNG", exif=exif)
    return folder / PICTURE


def programs(card: str) -> list[str]:
    return re.findall(r"```python\n(.*?)```", card, re.DOTALL)


@pytest.fixture
def bundled() -> ArtifactManifest:
    return load_manifest(DEFAULT_ARTIFACTS)


@pytest.mark.large
@pytest.mark.usefixtures("programs_with_torch")
def test_the_programs_for_transformers_and_onnxruntime_predict_the_same_class_as_fedbus(
    bundled: ArtifactManifest, tmp_path: Path
) -> None:
    files = artifact_paths(bundled, DEFAULT_ARTIFACTS)
    trained = np.fromfile(files["trainable"], "<f4")
    weights = read_weights(bundled, files, trained)
    model = RunModel("shop", 1, "0" * 64, bundled, files, weights, trained.tobytes())
    write_model(model, tmp_path, bases=(DEFAULT_ARTIFACTS,))
    wanted = input_of(bundled)
    image = read_image(save_image(tmp_path), wanted.image, wanted.resizing)
    expected = wanted.classes[InferenceModel(tmp_path / INFERENCE).logits(image[None]).argmax()]
    preprocessing, *inference = programs((tmp_path / "README.md").read_text())
    assert len(inference) == 2
    for program in inference:
        assert len(program.splitlines()) <= 9
        done = subprocess.run(
            [sys.executable, "-c", preprocessing + program], cwd=tmp_path, capture_output=True, text=True, timeout=120
        )
        assert done.stdout == f"{expected}\n", done.stderr


@pytest.mark.parametrize("processor", [{}, {"resample": 3}, CROPPING])
@pytest.mark.parametrize("channels", [1, 3])
def test_the_preprocessing_program_gives_the_same_pixels_as_data_prepare(
    channels: int,
    processor: dict[str, object],
    bundled: ArtifactManifest,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    facts = bundled.model.model_copy(update={"channels": channels, "mean": (0.5,) * channels, "std": (0.5,) * channels})
    manifest = bundled.model_copy(update={"model": facts, "base": {"processor": processor}})
    wanted = input_of(manifest)
    expected = read_image(save_image(tmp_path), wanted.image, wanted.resizing)
    monkeypatch.chdir(tmp_path)
    names: dict[str, Image.Image] = {}
    exec(programs(usage_section(manifest, pretrained=True))[0], names)
    found = np.asarray(names["picture"], np.int64).reshape(expected.shape)
    # With cropping, `read_image` rounds once more, because it resizes the image before it crops the centre.
    assert np.abs(found - expected).max() <= (3 if processor is CROPPING else 0)


def test_the_readme_of_an_adapter_has_only_the_preprocessing(bundled: ArtifactManifest) -> None:
    assert programs(usage_section(bundled, pretrained=False)) == programs(usage_section(bundled, pretrained=True))[:1]


@pytest.mark.parametrize(
    ("last", "descriptions", "has_catch_all"),
    [("other", {}, True), ("junk", {"junk": "everything else"}, True), ("junk", {}, False)],
)
def test_the_readme_names_the_class_for_everything_else(
    bundled: ArtifactManifest, last: str, descriptions: dict[str, str], has_catch_all: bool
) -> None:
    spec = bundled.model.model_copy(update={"classes": ("rose", last)})
    manifest = bundled.model_copy(update={"model": spec, "base": {"descriptions": descriptions}})
    score = Score(accuracy=0.9, loss=0.3)
    model = RunModel("shop", 1, "0" * 64, manifest, {}, {}, b"", score=score, best=ScoredRound(1, score), labeller="m")
    text = introduction(model)
    assert (f'"{last}"' in text) == has_catch_all
    assert ("shows none of them" in text) != has_catch_all


def test_the_readme_of_a_taught_site_has_its_own_and_the_pooled_scores(bundled: ArtifactManifest) -> None:
    counts = SideBySide(measure="agreement", photos=50, teacher=40, own=50, shared=45)
    model = RunModel("shop", 1, "0" * 64, bundled, {}, {}, b"", labeller="m", unconfirmed=("dent",))
    model = replace(model, contents="150 photos of 3 sites")
    model = replace(model, side_by_side=pooled_side_by_side({"bern": counts, "lyon": counts}))
    at_site = replace(model, own_scores=(figures_text(counts), *remarks_on(counts), unconfirmed_text(["dent"])))
    assert "At this site, agreement on 50 training photos: teacher 80.0%" in introduction(at_site)
    for text in map(introduction, (model, at_site)):
        assert "the agreement on 100 training photos at 2 sites: teacher 80.0%, own model 100.0%" in text
        assert text.count("Agreement is not accuracy") == text.count("the teacher: dent.") == 1
        assert "It has learned from 150 photos of 3 sites." in text
        assert "can repeat mistakes of m." in text


def test_an_impossible_format_is_not_exported_and_leaves_no_files(bundled: ArtifactManifest, tmp_path: Path) -> None:
    files = artifact_paths(bundled, DEFAULT_ARTIFACTS)
    trained = np.fromfile(files["trainable"], "<f4")
    weights = read_weights(bundled, files, trained)
    model = RunModel("shop", 1, "0" * 64, bundled, files, weights, trained.tobytes())
    assert possible_formats(model) == (DEFAULT_FORMS, "")
    # A grouped convolution has such weights, because each group uses only a part of the channels.
    adapted = next(name for name in weights if name.endswith("lora_B.weight"))
    grouped = replace(model, weights=weights | {adapted: weights[adapted][:, :1]})
    forms, reason = possible_formats(grouped)
    assert forms == (ExportFormat.ONNX, ExportFormat.RAW)
    assert reason.startswith("not exported as safetensors: LoRA cannot be merged into vit")
    with pytest.raises(ModelExportError, match="cannot be merged"):
        write_model(grouped, tmp_path / "out", bases=(DEFAULT_ARTIFACTS,))
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize(
    ("licence", "declared"),
    [("MIT", "mit"), ("mit, apache-2.0", ["mit", "apache-2.0"]), ("ask: me\n#1", "ask: me\n#1")],
)
def test_names_stay_text_in_the_card(bundled: ArtifactManifest, tmp_path: Path, licence: str, declared: object) -> None:
    classes = ("<b>x</b>", "*y*\n# z")
    spec = VectorSpec(architecture="linear", values=1, classes=classes, parameters_total=4, licence=licence)
    manifest = bundled.model_copy(update={"model": spec, "name": "<i>m</i>"})
    about = usage_section(
        manifest, pretrained=False, scaling=Scaling(mean=(0,), deviation=(1,), columns=("<u>|[a](b)",))
    )
    _, front, text = write_card(tmp_path, manifest, about).read_text().split("---\n", 2)
    assert yaml.safe_load(front) == {"license": declared}
    assert r"# \<i\>m\</i\>" in text
    assert r"| \<u\>\|\[a\](b) |" in text
    assert r"logits: \<b\>x\</b\>, \*y\* # z." in text
