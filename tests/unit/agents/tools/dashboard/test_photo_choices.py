"""The model and the labeller for uploaded photos have defaults that suit the photos, and cannot be local files."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.agents.core.schemas.run_config import EXAMPLE_MODEL
from fedbus.agents.runtime.run_control.data_summary import SMALL_MODEL
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL
from fedbus.agents.tools.dashboard.photo_choices import LABELLER_OPTION, MODEL_OPTION, TRUTH, choose
from fedbus.artifacts.options import FEW_PHOTOS_MODEL
from fedbus.data.errors import QuestionError

CLASSIFIER = f"model:{EXAMPLE_MODEL}"


@pytest.mark.parametrize(
    ("classes", "model", "labeller", "expected"),
    [
        (("cat", "dog"), "", "", (SMALL_MODEL, TRUTH)),
        (("cat", "dog"), DEFAULT_MODEL, "", (DEFAULT_MODEL, TRUTH)),
        (("cat", "dog"), FEW_PHOTOS_MODEL, "", (FEW_PHOTOS_MODEL, TRUTH)),
        (("cat", "dog"), "", CLASSIFIER, (DEFAULT_MODEL, CLASSIFIER)),
        (("cat", "dog"), "", "openai", (SMALL_MODEL, "openai")),
        ((), "", "", (DEFAULT_MODEL, CLASSIFIER)),
        ((), "someone/model", "openai", ("someone/model", "openai")),
    ],
)
def test_photos_get_a_model_and_a_labeller_that_fit_each_other(
    classes: tuple[str, ...], model: str, labeller: str, expected: tuple[str, str]
) -> None:
    photos = choose(classes, {MODEL_OPTION: model, LABELLER_OPTION: labeller})
    assert (photos.model, photos.labeller) == expected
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
