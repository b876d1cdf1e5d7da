"""The model and the labeller for uploaded photos have defaults that suit the photos, and cannot be local files."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP
from fedbus.artifacts.options import FEW_PHOTOS_MODEL
from fedbus.dashboard.uploads.photo_choices import (
    CLASSES_OPTION,
    LABELLER_OPTION,
    MODEL_OPTION,
    TRUTH,
    choose,
    typed_classes,
)
from fedbus.data.errors import QuestionError
from fedbus.preparing.datasets.summary import SMALL_MODEL
from fedbus.preparing.models.pretrained import DEFAULT_MODEL

CLASSIFIER = f"model:{CONVNEXT}"
RESNET = "model:microsoft/resnet-50"


@pytest.mark.parametrize(
    ("classes", "model", "labeller", "expected"),
    [
        (("cat", "dog"), "", "", (SMALL_MODEL, TRUTH)),
        (("cat", "dog"), DEFAULT_MODEL, "", (DEFAULT_MODEL, TRUTH)),
        (("cat", "dog"), FEW_PHOTOS_MODEL, "", (FEW_PHOTOS_MODEL, TRUTH)),
        (("cat", "dog"), "", CLASSIFIER, (DEFAULT_MODEL, CLASSIFIER)),
        (("cat", "dog"), "", "openai", (SMALL_MODEL, "openai")),
        ((), "", "", (DEFAULT_MODEL, CLASSIFIER)),
        ((), "", RESNET, (DEFAULT_MODEL, RESNET)),
        ((), "someone/model", "openai", ("someone/model", "openai")),
    ],
)
def test_photos_get_a_model_and_a_labeller_that_fit_each_other(
    classes: tuple[str, ...], model: str, labeller: str, expected: tuple[str, str]
) -> None:
    photos = choose(classes, {MODEL_OPTION: model, LABELLER_OPTION: labeller})
    assert (photos.model, photos.labeller) == expected
    assert RESNET not in photos.labellers
    assert {SMALL_MODEL in photos.models, FEW_PHOTOS_MODEL in photos.models, TRUTH in photos.labellers} == {
        bool(classes)
    }


@pytest.mark.parametrize(
    ("model", "labeller", "option"),
    [
        (SMALL_MODEL, "", MODEL_OPTION),
        (FEW_PHOTOS_MODEL, "", MODEL_OPTION),
        ("here", "", MODEL_OPTION),
        ("../model", "", MODEL_OPTION),
        ("", TRUTH, LABELLER_OPTION),
        ("", "model:/model", LABELLER_OPTION),
    ],
)
def test_an_impossible_choice_becomes_a_question(
    model: str, labeller: str, option: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path)
    with pytest.raises(QuestionError) as raised:
        choose((), {MODEL_OPTION: model, LABELLER_OPTION: labeller})
    assert raised.value.option == option
    assert raised.value.choices


def test_own_classes_get_a_labeller_that_reads_their_names() -> None:
    photos = choose(("cat", "dog"), {MODEL_OPTION: "", LABELLER_OPTION: "", CLASSES_OPTION: "leek, onion"})
    assert (photos.model, photos.labeller) == (SIGLIP, f"model:{SIGLIP}")


def test_typed_classes_cannot_name_a_file_of_the_gateway(tmp_path: Path) -> None:
    (tmp_path / "classes.txt").write_text("leek\nonion\n")
    with pytest.raises(QuestionError, match="two or more") as raised:
        typed_classes(str(tmp_path / "classes.txt"))
    assert raised.value.option == CLASSES_OPTION
