"""Choose a model and a labeller that go together, for photos that were uploaded in the dashboard.

The *labeller* is the source of the labels: the names of the photos' folders, an image classifier, or OpenAI's API. An
impossible choice becomes a ``QuestionError``, which the dashboard shows beside the option with its other values.

Three models are offered. ``SMALL_MODEL`` is built for the upload. ``FEW_PHOTOS_MODEL`` is pretrained, and gets a new
head for the folders' classes. ``DEFAULT_MODEL`` knows the classes of ImageNet, and so needs no folders.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from fedbus.agents.core.schemas.run_config import CONVNEXT, EXAMPLE_MODEL
from fedbus.agents.runtime.run_control.data_summary import SMALL_MODEL, PhotoChoices
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL
from fedbus.artifacts.options import FEW_PHOTOS_MODEL
from fedbus.bus.errors import FedbusError
from fedbus.data.errors import QuestionError

MODEL_OPTION, LABELLER_OPTION = "model", "labeller"
"""Options of the dashboard for photos. The others are fields of ``SourceOptions``."""
TRUTH = "truth"
"""Labeller that takes the names of the photos' folders."""
_CLASSIFIER = "model:"
"""Prefix of labellers that are image classifiers."""
_HUB_NAME = re.compile(r"\w[\w.-]*(/\w[\w.-]*)?")


def choose(classes: Sequence[str], chosen: Mapping[str, str]) -> PhotoChoices:
    """Return the chosen model and labeller, or defaults that suit photos whose folders name these classes.

    ``chosen`` has a text for both options. An empty one selects the default, which is usually the first choice.

    Raises:
        QuestionError: a choice is impossible.
    """
    labellers: tuple[str, ...] = (f"{_CLASSIFIER}{EXAMPLE_MODEL}", f"{_CLASSIFIER}{CONVNEXT}", "openai")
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
