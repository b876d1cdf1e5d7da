"""Prepare a run with visitors, which needs a model and its classes, but no data."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from fedbus.agents.core.schemas.setting_list import all_settings, nested, tables_merged
from fedbus.agents.core.schemas.visitors import NO_LAST_ROUND
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.run_control.data_checks import DataMismatchError, check_fit, check_labelled
from fedbus.agents.runtime.run_control.data_preparation import prepare_data
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL, build_pretrained
from fedbus.agents.runtime.run_control.run_file import PreparedRun, resolve_choices, sources_in
from fedbus.agents.runtime.run_control.run_sources import SiteSources
from fedbus.agents.tools.starting.raw_sources import is_raw
from fedbus.agents.tools.starting.recommended import recommended_settings
from fedbus.agents.tools.starting.request import PreparationListener, RunRequest
from fedbus.agents.tools.starting.site_model import artifacts_for, dataset_fields
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.schemas.values import MAX_CLASS_NAME, MAX_CLASSES
from fedbus.data.class_names import read_class_names
from fedbus.data.dataset import HELD_OUT, SCHEMA_NAME, Dataset, load_dataset
from fedbus.data.preparing.options import Preparation
from fedbus.data.tables.schema import schema_file

DEFAULTS = {"rounds": NO_LAST_ROUND, "training": {"learning_rate_decay": 1.0}}
"""A late visitor teaches as much as an early one."""
CLIPPING = {"clip_to_median": 1.0, "max_update_norm": 0.5, "over_norm": "clip"}
"""Defaults of a plain run. A visitor who only confirms sends zeros, so a hostile update can be the median of the rest.
The fixed norm is therefore about that of one correction."""
_OTHER_SOURCES = ("data", "partition", "sites", "code", "initial", "python")


def prepare_for_visitors(request: RunRequest, folder: Path, listener: PreparationListener) -> PreparedRun:
    """Return the run of a request with visitors. Held-out files are converted into ``folder``.

    Raises:
        FedbusError: the settings cannot work with visitors, or the model, its classes or the files cannot be used.
    """
    for name in sorted(request.settings.get("sources", {}).keys() & _OTHER_SOURCES):
        raise WrongUsageError(
            f"a run with visitors cannot have `sources.{name}`: browsers train on their own examples",
            hint="leave it out; `sources.held_out` names examples that measure the model",
        )
    if not isinstance(table := request.settings["visitors"], Mapping) or "places" not in table:
        raise WrongUsageError("a run with visitors needs their number in a round, such as `visitors.places=5`")
    held_out, like = request.source("held_out"), request.source("like")
    if held_out and not held_out.exists():
        raise WrongUsageError(f"`sources.held_out={held_out}` does not exist", hint="name labelled examples")
    settings = tables_merged(DEFAULTS | ({} if request.settings.get("protection") else CLIPPING), request.settings)
    settings = tables_merged(settings, {"visitors": {"has_held_out": bool(held_out)}})
    # Find wrong settings before the slow work. Training and strategy depend on the model.
    resolve_choices({**settings, "training": {}, "strategy_settings": {}}, request.folder, request.origin)
    artifacts = _artifacts(request, listener)
    manifest = load_manifest(artifacts)
    for path, value, benefit in recommended_settings(settings, DEFAULT_USERS_DATA, artifacts):
        if path == "strategy":
            # With the few examples of a round, these strategies learn much less than FedAvg.
            continue
        listener.note(f"this model uses `{all_settings()[path].key}={value}`, which {benefit}")
        settings = tables_merged(settings, nested({path: value}))
    run = resolve_choices(settings | {"sources": {"artifacts": artifacts}}, where=request.origin)
    sources = SiteSources(artifacts, manifest, dataset_fields(like) if like else {"classes": manifest.model.classes})
    if held_out is not None:
        sources = replace(sources, held_out=_held_out(held_out, sources, folder, listener))
    return replace(run, sources=sources)


def _held_out(path: Path, sources: SiteSources, folder: Path, listener: PreparationListener) -> Dataset:
    """Return labelled examples, encoded as visitors encode theirs."""
    table, scaling = sources.fields.get("table"), sources.fields.get("scaling")
    if is_raw(path):
        preparation = Preparation(path, folder / HELD_OUT, model=sources.artifacts)
        if table:
            (like := folder / SCHEMA_NAME).write_bytes(schema_file(table, scaling).to_json())
            preparation = replace(preparation, model=None, like=like)
        with listener.reading(preparation) as progress:
            data = prepare_data(preparation, progress=progress)
        for line in data.notes:
            listener.note(line)
        dataset = data.datasets[-1]
    else:
        dataset = load_dataset(path)
    check_fit(load_manifest(sources.artifacts, verify=False), dataset, path)
    check_labelled(dataset, path, range(len(dataset)), "evaluation needs")
    if dataset.manifest.scaling != scaling:
        raise DataMismatchError(
            f"{path} is standardised differently than the visitors' rows", hint="pass its schema as `sources.like`"
        )
    return dataset


def _artifacts(request: RunRequest, listener: PreparationListener) -> Path:
    """Return the folder of the model, after building it if necessary."""
    given, like = request.settings.get("sources", {}), request.source("like")
    model = str(local) if (local := request.source("model")) and local.exists() else given.get("model")
    artifacts = sources_in(given, request.folder).artifacts
    if model and "artifacts" in given:
        raise WrongUsageError(
            "`sources.model` builds a model, and `sources.artifacts` names one; leave out one of them"
        )
    if "classes" in given and (like or not model):
        raise WrongUsageError(
            "`sources.classes` gives a pretrained model a new head; artifacts and schemas have their classes",
            hint=f"use it only with a model, such as `sources.model={DEFAULT_MODEL}`",
        )
    if like:
        return artifacts_for(like, model, artifacts if "artifacts" in given else None, listener)
    if not model:
        return artifacts
    classes = _classes(given["classes"], request.folder) if "classes" in given else None
    with listener.building() as stage:
        return build_pretrained(model, classes, report=listener.note, stage=stage, takes_texts=True)


def _classes(given: Sequence[str], folder: Path) -> tuple[str, ...]:
    """Return the names in a list, in one text with commas, or in a file."""
    if len(given) == 1 and "," not in given[0] and os.path.isfile(folder / given[0]):
        return read_class_names(folder / given[0])
    names = tuple(filter(None, map(str.strip, given[0].split(",") if len(given) == 1 else given)))
    if (
        not 2 <= len({name.casefold() for name in names}) == len(names) <= MAX_CLASSES
        or max(map(len, names)) > MAX_CLASS_NAME
    ):
        raise WrongUsageError(
            f"`sources.classes` takes 2 to {MAX_CLASSES:,} different names of at most {MAX_CLASS_NAME} characters",
            hint="write `sources.classes=robin,wren`, or name a file with one on each line",
        )
    return names
