"""Derive a run's model and its input format from a schema, because its sites or visitors keep their examples."""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas.fits import FITS
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.machine import cache_folder
from fedbus.agents.runtime.model_cache import ensure_built
from fedbus.artifacts.example_form import form_of
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.suggested_build import build_command, build_suggested, describe_suggested
from fedbus.bus.process.installation import installed_version
from fedbus.data.dataset import SCHEMA_NAME, DatasetManifest
from fedbus.data.sites.schema_files import read_schema
from fedbus.preparing.checks.data_checks import DataMismatchError, check_form
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.models.pretrained import build_pretrained, check_input


def dataset_fields(like: Path) -> dict[str, Any]:
    """Return the fields of ``RunDataset`` with which sites encode their data. Raise PreparationError for a bad file."""
    dataset, examples = read_schema(like)
    return {"classes": dataset.classes, "table": dataset.table, "scaling": dataset.scaling, "examples": examples}


def artifacts_for(
    like: Path, model: str | None, artifacts: Path | None, listener: PreparationListener, *, for_code: bool = False
) -> Path:
    """Return the given artifacts, those of a pretrained model with a new head, or those of the suggested model.

    Args:
        like: the file of the schema.
        model: folder or name of a pretrained model, from the setting ``sources.model``.
        artifacts: folder of finished artifacts, from the setting ``sources.artifacts``.
        for_code: whether a researcher's own training code will train the suggested model at the sites.

    Raises:
        FedbusError: the model cannot be built, or does not fit the schema.
    """
    dataset, _ = read_schema(like)
    build = f"fedbus artifacts build --data {like} --model MODEL --train full -o DIR"
    if model is not None:
        if dataset.table is not None:
            # Tables have no pretrained models. `FITS` names their statistical models, which need no artifacts.
            raise WrongUsageError(
                f"a table has the models {' and '.join(FITS)}, and not `sources.model={model}`",
                hint="name one of them, or leave `sources.model` out for a perceptron",
            )
        has_texts = dataset.vocabulary is not None
        if artifacts is not None or not (has_texts or dataset.image):
            raise WrongUsageError(
                "`sources.model` needs photos or labelled texts, and no `sources.artifacts`", hint=build
            )
        with listener.building() as stage:
            # ``takes_texts`` only allows a text encoder. ``check_input`` then compares the model with the data.
            folder = build_pretrained(model, dataset.classes, report=listener.note, stage=stage, takes_texts=True)
        check_input(model, folder, has_texts=has_texts)
        return folder
    if artifacts is not None:
        manifest = load_manifest(artifacts, verify=False)
        # Sites give photos and texts the size that the model takes, so only their type has to match. The rows of a
        # table ("vectors") must also have the model's length.
        model_form = form_of(manifest.model)
        is_resized = model_form.name == dataset.form.name and dataset.form.name != "vectors"
        form = model_form if is_resized else dataset.form
        try:
            check_form(str(like), str(form), dataset.classes, manifest)
        except DataMismatchError as error:
            raise DataMismatchError(error.message, hint=f"edit the schema, or build a model for it: {build}") from None
        return artifacts
    return _suggested_artifacts(like, dataset, listener, for_code=for_code)


def _suggested_artifacts(
    like: Path, dataset: DatasetManifest, listener: PreparationListener, *, for_code: bool
) -> Path:
    """Return the folder of the small model that fedbus suggests for such data. It is built once, and cached."""
    if dataset.table is not None and not for_code:
        listener.note("this run trains a perceptron; `sources.model=additive` has nothing to tune, and needs no torch")
    # The graph of a table's model recognises missing cells by the numbers that fill them. These numbers depend on the
    # columns and their scaling, so both are part of the key.
    key = (installed_version(), dataset.form, dataset.classes, dataset.table, dataset.scaling, for_code)
    folder = cache_folder() / "suggested" / hashlib.sha256(repr(key).encode()).hexdigest()[:16]

    def write() -> None:
        with listener.building() as stage:
            # The manifest records this command, with placeholder paths, as the origin of the build.
            command = build_command(Path(SCHEMA_NAME), Path("model"))
            build_suggested(like, folder, stage=stage, command=command, for_code=for_code)

    ensure_built(folder, write, lambda text: None, model="a suggested model")
    headline, _ = describe_suggested(load_manifest(folder, verify=False), like, folder)
    listener.note(headline)
    return folder
