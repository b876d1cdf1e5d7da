"""Choose the model for uploaded photos and the labeller of their runs, and build a pretrained model."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from fedbus.agents.core.schemas.run_config import EXAMPLE_MODEL
from fedbus.agents.runtime.run_control.data_summary import SMALL, PhotoChoices
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL, pretrained_artifacts
from fedbus.artifacts.errors import ExportError
from fedbus.bus.errors import FedbusError
from fedbus.data.class_names import labels_in
from fedbus.data.errors import QuestionError
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.sources import read_source

MODEL_OPTION, LABELLER_OPTION = "model", "labeller"
"""Options of the dashboard for photos. The others are fields of ``SourceOptions``."""
TRUTH = "truth"
"""Labeller that takes the names of the photos' folders."""
_CLASSIFIER = "model:"
"""Prefix of labellers that are image classifiers."""
_HUB_NAME = re.compile(r"\w[\w.-]*(/\w[\w.-]*)?")


def choose_for_photos(
    source: Path, options: SourceOptions, chosen: Mapping[str, str], *, stage: Callable[[str], None]
) -> tuple[PhotoChoices | None, Path | None]:
    """Return the model and the labeller for photos, and the artifacts of the model if it is a pretrained one.

    The model gets a new head for the classes of the photos' folders if these are the labels. Otherwise, it keeps its
    own classes.

    Args:
        source: the uploaded files. Both results are None if they are something else than photos.
        options: how the files are read.
        chosen: the values of ``MODEL_OPTION`` and ``LABELLER_OPTION``. Empty ones have defaults that suit the photos.
        stage: called with a short text before each slow part of a build.

    Raises:
        QuestionError: a choice is impossible, or the model cannot be loaded or built.
        FedbusError: the files cannot be read.
    """
    read = read_source(source, options) if source.is_dir() else None
    if not isinstance(read, list):
        return None, None
    classes = labels_in(read)
    # A model cannot learn to tell a single class from others.
    photos = choose(classes if len(classes) > 1 else (), chosen)
    if photos.model == SMALL:
        return photos, None
    try:
        artifacts = pretrained_artifacts(
            photos.model,
            classes if photos.labeller == TRUTH else None,
            stage=lambda text: stage(f"downloading and building {photos.model}: {text}"),
        )
    except ExportError as error:
        raise asking_again(error, MODEL_OPTION, photos.models) from None
    return photos, artifacts


def choose(classes: Sequence[str], chosen: Mapping[str, str]) -> PhotoChoices:
    """Return the chosen model and labeller, or defaults that suit photos whose folders name these classes.

    Raises:
        QuestionError: a choice is impossible.
    """
    labellers = (*((TRUTH,) if classes else ()), f"{_CLASSIFIER}{EXAMPLE_MODEL}", "openai")
    models = (*((SMALL,) if classes else ()), DEFAULT_MODEL)
    labeller = chosen[LABELLER_OPTION] or labellers[0]
    # An image classifier can only name its own classes, which DEFAULT_MODEL has, too.
    model = chosen[MODEL_OPTION] or (DEFAULT_MODEL if labeller.startswith(_CLASSIFIER) else models[0])
    if labeller == TRUTH and not classes:
        raise asking_again("no folders name the classes of these photos", LABELLER_OPTION, labellers)
    if labeller not in (TRUTH, "openai"):
        _check_name(labeller.removeprefix(_CLASSIFIER), LABELLER_OPTION, labellers)
    if model == SMALL and not classes:
        raise asking_again("a small model needs a folder of photos for each class", MODEL_OPTION, models)
    if model != SMALL:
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
