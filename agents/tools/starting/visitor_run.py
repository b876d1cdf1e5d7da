"""Prepare a run with visitors, which needs a model and its classes, but no data."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from fedbus.agents.core.rounds.class_sum_settings import OPTION
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.setting_list import all_settings, nested, tables_merged
from fedbus.agents.core.schemas.visitors import NO_LAST_ROUND
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.run_control.data_checks import DataMismatchError, check_fit, check_labelled
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL, build_pretrained
from fedbus.agents.runtime.run_control.run_file import PreparedRun, resolve_choices, sources_in
from fedbus.agents.runtime.run_control.run_sources import SiteSources
from fedbus.agents.tools.starting.given_classes import given_classes
from fedbus.agents.tools.starting.labelled_files import read_labelled
from fedbus.agents.tools.starting.raw_sources import is_raw
from fedbus.agents.tools.starting.recommended import recommended_settings
from fedbus.agents.tools.starting.request import PreparationListener, RunRequest
from fedbus.agents.tools.starting.site_model import artifacts_for, dataset_fields
from fedbus.artifacts.manifest import load_manifest
from fedbus.data.dataset import HELD_OUT, SCHEMA_NAME, Dataset, load_dataset
from fedbus.data.preparing.options import Preparation
from fedbus.data.tables.schema import schema_file
from fedbus.data.wording import count_of, some_of

DEFAULTS = {"rounds": NO_LAST_ROUND, "training": {"learning_rate_decay": 1.0}}
"""A late visitor teaches as much as an early one."""
CLIPPING = {"clip_to_median": 1.0, "max_update_norm": 0.5, "over_norm": "clip"}
"""Defaults of a plain run. A visitor who only confirms sends zeros, so a hostile update can be the median of the rest.
The fixed norm is therefore about that of one correction."""
MAX_TRUSTED = 2_000
"""Most trusted examples. The command computes their features before the run starts."""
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
    for name in ("held_out", "trusted"):
        if (file := request.source(name)) and not file.exists():
            raise WrongUsageError(f"`sources.{name}={file}` does not exist", hint="name labelled examples")
    has_class_sums = request.settings.get("strategy") == CLASS_SUMS
    if has_class_sums and not request.settings.get("sources", {}).keys() & {"classes", "like", "artifacts"}:
        raise WrongUsageError(
            f"{OPTION} learns new classes, and would discard a model's own head",
            hint="add an encoder and your classes, such as `sources.model=sentence-transformers/all-MiniLM-L6-v2` "
            "`sources.classes=praise,complaint`",
        )
    needs_clipping = not (has_class_sums or request.settings.get("protection"))
    settings = tables_merged(DEFAULTS | (CLIPPING if needs_clipping else {}), request.settings)
    settings = tables_merged(settings, {"visitors": {"has_held_out": bool(held_out)}})
    # Find wrong settings before the slow work. Training and strategy depend on the model.
    resolve_choices({**settings, "training": {}, "strategy_settings": {}}, request.folder, request.origin)
    if has_class_sums and not request.source("trusted"):
        listener.note("on a public page, add `sources.trusted`: without a few examples, one visitor can ruin the model")
    if "classes" in request.settings.get("sources", {}) and "strategy" not in request.settings:
        listener.note(f"{OPTION} would learn new classes from far fewer answers")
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
        sources = replace(sources, held_out=_labelled(held_out, sources, folder / HELD_OUT, listener))
    if trusted := request.source("trusted"):
        sources = replace(sources, trusted=_labelled(trusted, sources, folder / "trusted", listener))
        _check_trusted(sources, trusted, listener)
    return replace(run, sources=sources)


def _check_trusted(sources: SiteSources, path: Path, listener: PreparationListener) -> None:
    """Refuse too many trusted examples, and a class without any, whose answers the gate would all leave out."""
    trusted, held_out = sources.trusted, sources.held_out
    assert trusted is not None
    if len(trusted) > MAX_TRUSTED:
        raise DataMismatchError(
            f"{path} has {len(trusted):,} examples, and a run trusts at most {MAX_TRUSTED:,}",
            hint="five of each class are enough; pass the others as `sources.held_out`",
        )
    missing = [name for index, name in enumerate(trusted.classes) if index not in trusted.labels]
    if missing:
        raise DataMismatchError(f"{path} has no example of {some_of(missing)}", hint="give about five of each class")
    listener.note(f"{path}: read {count_of(len(trusted), 'trusted example')}")
    known = {example.tobytes() for example in trusted.examples}
    if held_out is not None and any(example.tobytes() in known for example in held_out.examples):
        listener.warn(f"warning: some held-out examples are also in {path}, so the scores will be too high")


def _labelled(path: Path, sources: SiteSources, folder: Path, listener: PreparationListener) -> Dataset:
    """Return labelled examples, encoded as visitors encode theirs."""
    table, scaling = sources.fields.get("table"), sources.fields.get("scaling")
    manifest = load_manifest(sources.artifacts, verify=False)
    if is_raw(path):
        preparation = Preparation(path, folder, model=sources.artifacts)
        if table:
            (like := folder.parent / SCHEMA_NAME).write_bytes(schema_file(table, scaling).to_json())
            preparation = replace(preparation, model=None, like=like)
        dataset = read_labelled(path, preparation, manifest.model, listener)
    else:
        dataset = load_dataset(path)
    check_fit(manifest, dataset, path)
    check_labelled(dataset, path, range(len(dataset)), "the run needs")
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
    classes = given_classes(given["classes"], request.folder) if "classes" in given else None
    with listener.building() as stage:
        return build_pretrained(model, classes, report=listener.note, stage=stage, takes_texts=True)
