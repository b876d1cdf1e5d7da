"""Choose a model and a labeller that go together, for photos that were uploaded in the dashboard.

An impossible choice becomes a ``QuestionError``, which the dashboard shows beside the option with its other values.

Three models are offered. ``SMALL_MODEL`` is built for the upload. ``FEW_PHOTOS_MODEL`` is pretrained, and gets a new
head for the folders' classes. ``DEFAULT_MODEL`` knows the classes of ImageNet, and so needs no folders. If the operator
types own classes, a pretrained model gets a new head for them, and the labeller has to read their names.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.options import FEW_PHOTOS_MODEL
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import MAX_CLASS_NAME
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.errors import QuestionError
from fedbus.preparing.datasets.summary import SMALL_MODEL, PhotoChoices
from fedbus.preparing.models.pretrained import DEFAULT_MODEL
from fedbus.preparing.own_classes import checked_for_labeller
from fedbus.requests.given_classes import classes_in_text

MODEL_OPTION, LABELLER_OPTION, CLASSES_OPTION = "model", "labeller", "classes"
PHOTO_OPTIONS = (MODEL_OPTION, LABELLER_OPTION, CLASSES_OPTION)
"""Options of the dashboard for photos. The others are fields of ``SourceOptions``."""
TRUTH = "truth"
"""Labeller that takes the names of the photos' folders."""
_CLASSIFIER = "model:"
"""Prefix of labellers that are image classifiers."""
_SMALL_ENCODER = "facebook/dinov2-small"
"""A quarter of the size of ViT-base. It has no classes of its own."""
_HUB_NAME = re.compile(r"\w[\w.-]*(/\w[\w.-]*)?")


def choose(classes: Sequence[str], chosen: Mapping[str, str]) -> PhotoChoices:
    """Return the chosen model and labeller, or defaults that suit photos whose folders name these classes.

    ``chosen`` has a text for each option. An empty one selects the default, which is usually the first choice.

    Raises:
        QuestionError: a choice is impossible.
    """
    if chosen.get(CLASSES_OPTION):
        return _for_own_classes(chosen)
    labellers: tuple[str, ...] = (f"{_CLASSIFIER}{CONVNEXT}", "openai")
    models: tuple[str, ...] = (DEFAULT_MODEL,)
    if classes:
        labellers = (TRUTH, *labellers)
        models = (SMALL_MODEL, FEW_PHOTOS_MODEL, *models)
    labeller = chosen[LABELLER_OPTION] or labellers[0]
    # The suggested classifier labels photos with the classes of ImageNet, so the trained model must have these too.
    default_model = DEFAULT_MODEL if labeller.startswith(_CLASSIFIER) else models[0]
    model = chosen[MODEL_OPTION] or default_model

    if labeller == TRUTH and not classes:
        raise asking_again("no folders name the classes of these photos", LABELLER_OPTION, labellers)
    if labeller not in (TRUTH, "openai"):
        _check_name(labeller.removeprefix(_CLASSIFIER), LABELLER_OPTION, labellers)
    if model == SMALL_MODEL and not classes:
        raise asking_again("a small model needs a folder of photos for each class", MODEL_OPTION, models)
    if model == FEW_PHOTOS_MODEL and labeller != TRUTH:
        raise asking_again("this model learns only from the names of the photos' folders", MODEL_OPTION, models)
    if model != SMALL_MODEL:
        _check_name(model, MODEL_OPTION, models)
    return PhotoChoices(model=model, labeller=labeller, models=models, labellers=labellers)


def typed_classes(text: str) -> DescribedClasses | None:
    """Return the classes that the operator has typed, if any. Raise QuestionError if they cannot be used."""
    if not text:
        return None
    try:
        return checked_for_labeller(classes_in_text(text))
    except WrongUsageError:
        # Its message is about the option of commands, which can also name a file.
        problem = f"type two or more different names of up to {MAX_CLASS_NAME} characters, with commas between them"
        raise asking_again(problem, CLASSES_OPTION, ()) from None
    except FedbusError as error:
        raise asking_again(error, CLASSES_OPTION, ()) from None


def _for_own_classes(chosen: Mapping[str, str]) -> PhotoChoices:
    labellers = (f"{_CLASSIFIER}{SIGLIP}", "openai")
    models = (SIGLIP, _SMALL_ENCODER, DEFAULT_MODEL)
    labeller = chosen[LABELLER_OPTION] or labellers[0]
    model = chosen[MODEL_OPTION] or models[0]
    if labeller == TRUTH:
        raise asking_again("your own classes need a model that labels the photos", LABELLER_OPTION, labellers)
    if model == SMALL_MODEL:
        raise asking_again("your own classes need a pretrained model", MODEL_OPTION, models)
    if labeller != "openai":
        _check_name(labeller.removeprefix(_CLASSIFIER), LABELLER_OPTION, labellers)
    _check_name(model, MODEL_OPTION, models)
    return PhotoChoices(model=model, labeller=labeller, models=models, labellers=labellers, has_own_classes=True)


def _check_name(model: str, option: str, choices: tuple[str, ...]) -> None:
    """Check that this is the name of a model on the hub. The dashboard may not choose files of the gateway's machine.

    Raises:
        QuestionError: it is not.
    """
    if not _HUB_NAME.fullmatch(model) or Path(model).exists():
        raise asking_again(f"{model} is not the name of a model on the Hugging Face hub", option, choices)


def asking_again(problem: FedbusError | str, option: str, choices: tuple[str, ...]) -> QuestionError:
    """Return a problem as a question, so that the dashboard shows it at the option that can solve it."""
    if isinstance(problem, FedbusError):
        problem = f"{problem.message}; {problem.hint}" if problem.hint else problem.message
    return QuestionError(problem, hint="", option=option, choices=choices)
