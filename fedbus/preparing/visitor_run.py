"""Prepare a run with visitors, which needs a model and its classes, but no data.

The operator can add held-out examples, and with class sums also trusted ones.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import compress
from pathlib import Path

import numpy as np

from fedbus.agents.core.rounds.protected_settings import PROTECTION, fewest_users
from fedbus.agents.core.rounds.protection_notices import check_protected_start
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.run_kinds import has_class_sums
from fedbus.agents.core.schemas.visitors import NO_LAST_ROUND
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.class_texts import class_texts
from fedbus.artifacts.manifest import load_manifest
from fedbus.class_sums.settings import OPTION
from fedbus.data.dataset import HELD_OUT, SCHEMA_NAME, Dataset, load_dataset, write_dataset
from fedbus.data.example_groups import in_groups_of
from fedbus.data.preparing.options import Preparation
from fedbus.data.preparing.related import copies_of
from fedbus.data.tables.schema import schema_file
from fedbus.data.wording import number_of, some_of
from fedbus.preparing.checks.data_checks import DataMismatchError, check_fit, check_labelled
from fedbus.preparing.labelled_files import read_labelled
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.models.new_head import allows_class_sums, with_head_strategy
from fedbus.preparing.models.pretrained import DEFAULT_MODEL, build_pretrained
from fedbus.preparing.models.recommended import recommended_for_visitors, with_recommendations
from fedbus.preparing.raw_sources import is_raw
from fedbus.preparing.sites.site_model import artifacts_for, dataset_fields
from fedbus.preparing.workspace import Workspace
from fedbus.requests.given_classes import given_classes
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun, resolve, resolve_and_check, sources_in
from fedbus.requests.sources import SiteSources

CLIPPING = (fields.CLIP_TO_MEDIAN.to(1.0), fields.MAX_UPDATE_NORM.to(0.5), fields.NORM_ACTION.to("clip"))
"""Defaults that limit hostile updates in a run without class sums or secure aggregation.

Clipping to the median norm is not enough. Visitors who only confirm send zeros, which do not count, so a hostile update
can itself be the median. A fixed limit therefore applies too. It is about the norm of one honest correction."""
MAX_TRUSTED = 2_000
"""Most trusted examples. The command computes their features before the run starts."""
_TRUSTED_NEEDS = f"`sources.trusted` needs `visitors.places` and `strategy={CLASS_SUMS}`"
_OTHER_SOURCES = (fields.CODE, fields.DATA, fields.INITIAL, fields.PARTITION, fields.PYTHON)
"""Sources that only other kinds of runs can use."""


def prepare_for_visitors(request: RunRequest, workspace: Workspace) -> PreparedRun:
    """Return a run with visitors, after building its model and converting the operator's examples."""
    listener = workspace.listener
    _check_request(request)
    if not allows_class_sums(request):
        # Validate the settings once before the slow build, without the tables that depend on the model.
        trial = _with_defaults(request).draft.without(fields.TRAINING, fields.STRATEGY_SETTINGS, PROTECTION)
        resolve_and_check(trial, request.folder, request.origin)

    artifacts = _artifacts(request, listener)
    manifest = load_manifest(artifacts)
    request = _with_defaults(with_head_strategy(request, artifacts, listener.note))
    if request.source(fields.TRUSTED) and not _has_class_sums(request):
        raise WrongUsageError(_TRUSTED_NEEDS)
    request = with_recommendations(request, recommended_for_visitors(request.draft, artifacts), listener.note)
    # Validate them again, with the built model as the only source.
    draft = request.draft.without(fields.SOURCES).changed(fields.ARTIFACTS.to(artifacts))
    config = resolve(draft, Path(), request.origin).config
    if config.round_updates < fewest_users(config) and not config.sends_sums:
        # The noise usually needs more visitors than the masks, and its refusal names enough for both.
        check_protected_start(config, manifest.trainable_count)
    run = resolve_and_check(draft, origin=request.origin)

    # For a table, a schema tells browsers how to encode their rows. Photos and texts need only the classes.
    schema = request.source(fields.SCHEMA)
    data_format = dataset_fields(schema) if schema else {"classes": manifest.model.classes}
    return replace(run, sources=_with_examples(request, SiteSources(artifacts, manifest, data_format), workspace))


def _with_examples(request: RunRequest, sources: SiteSources, workspace: Workspace) -> SiteSources:
    """Return the sources with the held-out and the trusted examples that the request names."""
    listener = workspace.listener
    folder = workspace.new_folder()
    if held_out := request.source(fields.HELD_OUT):
        sources = replace(sources, held_out=_labelled(held_out, sources, folder / HELD_OUT, listener))
    if trusted := request.source(fields.TRUSTED):
        sources = replace(sources, trusted=_labelled(trusted, sources, folder / "trusted", listener))
        _check_trusted(sources, trusted, listener)
    if sources.held_out and sources.trusted:
        tested = _without_trusted(sources.held_out, sources.trusted, folder / "tested", listener)
        sources = replace(sources, held_out=tested)
    return sources


def check_visitor_sources(request: RunRequest) -> None:
    """Raise WrongUsageError if a request of any kind has sources that only make sense with visitors."""
    may_have_class_sums = fields.STRATEGY not in request.draft or _has_class_sums(request)
    if request.source(fields.TRUSTED) and not (request.is_for_visitors and may_have_class_sums):
        raise WrongUsageError(_TRUSTED_NEEDS)


def _has_class_sums(request: RunRequest) -> bool:
    return has_class_sums(request.draft.get(fields.STRATEGY))


def _check_request(request: RunRequest) -> None:
    """Refuse sources that visitors cannot use, and a request that lacks the size of a round, a file or its classes."""
    draft = request.draft
    for field in _OTHER_SOURCES:
        if field in draft:
            raise WrongUsageError(
                f"a run with visitors cannot have `{field.key}`: browsers train on their own examples",
                hint="leave it out; `sources.held_out` names examples that measure the model",
            )
    if fields.PLACES not in draft:
        raise WrongUsageError("a run with visitors needs their number in a round, such as `visitors.places=5`")
    for examples in (fields.HELD_OUT, fields.TRUSTED):
        file = request.source(examples)
        if file and not file.exists():
            raise WrongUsageError(f"`{examples.key}={file}` does not exist", hint="name labelled examples")
    names_classes = fields.CLASSES in draft or fields.SCHEMA in draft or fields.ARTIFACTS in draft
    if _has_class_sums(request) and not names_classes:
        raise WrongUsageError(
            f"{OPTION} learns new classes, and would discard a model's own head",
            hint="add an encoder and your classes, such as `sources.model=sentence-transformers/all-MiniLM-L6-v2` "
            "`sources.classes=praise,complaint`",
        )


def _with_defaults(request: RunRequest) -> RunRequest:
    """Add the defaults for visitors, and record whether the server has examples to evaluate on."""
    if not _has_class_sums(request):
        request = request.with_defaults(*_training_defaults(request.draft))
    has_held_out = request.source(fields.HELD_OUT) is not None
    return request.with_defaults(fields.ROUNDS.to(NO_LAST_ROUND)).changed(fields.HAS_HELD_OUT.to(has_held_out))


def _training_defaults(chosen: Draft) -> Sequence[Draft]:
    if not chosen.is_on(PROTECTION):
        return CLIPPING
    # The server cannot clip masked updates. A task's duration would reveal how many examples were misclassified.
    return () if fields.AUGMENTED_COPIES in chosen else (fields.TRAIN_ON.to("all"),)


def _check_trusted(sources: SiteSources, path: Path, listener: PreparationListener) -> None:
    """Refuse too many trusted examples, and a class without any.

    The run leaves out answers that contradict the trusted examples, so it would leave out all those of such a class.
    """
    trusted = sources.trusted
    assert trusted is not None
    if len(trusted) > MAX_TRUSTED:
        raise DataMismatchError(
            f"{path} has {len(trusted):,} examples, and a run trusts at most {MAX_TRUSTED:,}",
            hint="five of each class are enough; pass the others as `sources.held_out`",
        )
    missing = [name for index, name in enumerate(trusted.classes) if index not in trusted.labels]
    if missing:
        raise DataMismatchError(f"{path} has no example of {some_of(missing)}", hint="give about five of each class")
    listener.note(f"{path}: read {number_of(len(trusted), 'trusted examples')}")


def _without_trusted(held_out: Dataset, trusted: Dataset, folder: Path, listener: PreparationListener) -> Dataset:
    """Return the held-out examples that equal no trusted one, because the model learns from those."""
    columns = trusted.manifest.table.columns if trusted.manifest.table else ()
    copies = copies_of(np.concatenate([trusted.examples, held_out.examples]), columns, only_sure=True)
    is_new = ~in_groups_of(copies, slice(len(trusted)))[len(trusted) :]
    if is_new.all():
        return held_out
    if not is_new.any():
        raise DataMismatchError("all test examples are also trusted ones", hint="pass others as `sources.held_out`")
    listener.note(f"left out {number_of(int((~is_new).sum()), 'test examples')} that the run also trusts")
    entries = compress(held_out.manifest.entries, is_new)
    return Dataset(folder, write_dataset(folder, held_out.manifest, entries, held_out.examples[is_new]))


def _labelled(path: Path, sources: SiteSources, folder: Path, listener: PreparationListener) -> Dataset:
    """Return the operator's examples at ``path``, encoded as visitors encode theirs.

    Files that are not a dataset yet are converted into ``folder``. Raises a FedbusError if labels are missing, or if
    the examples do not have the model's input format and classes.
    """
    # Both are None unless the visitors enter rows of a table.
    table = sources.fields.get("table")
    scaling = sources.fields.get("scaling")
    manifest = load_manifest(sources.artifacts, verify=False)
    if is_raw(path):
        preparation = Preparation(path, folder, model=sources.artifacts)
        if table:
            # The rows must get the visitors' columns and scaling, which the preparation reads from a schema file.
            like = folder.parent / SCHEMA_NAME
            like.write_bytes(schema_file(table, scaling).to_json())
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
    """Return the folder of the model's artifacts. Build them if necessary.

    With a schema, the model has to fit that schema. Otherwise, a named pretrained model is built, with a new head if
    the request lists classes. Without either, the artifacts are those that the request names, or the bundled ones.
    """
    draft = request.draft
    schema = request.source(fields.SCHEMA)
    model = request.pretrained_model
    artifacts = sources_in(draft, request.folder).artifacts
    if model and fields.ARTIFACTS in draft:
        raise WrongUsageError(
            "`sources.model` builds a model, and `sources.artifacts` names one; leave out one of them"
        )
    if fields.CLASSES in draft and (schema or not model):
        raise WrongUsageError(
            "`sources.classes` gives a pretrained model a new head; artifacts and schemas have their classes",
            hint=f"use it only with a model, such as `sources.model={DEFAULT_MODEL}`",
        )
    if schema:
        return artifacts_for(schema, model, artifacts if fields.ARTIFACTS in draft else None, listener)
    if not model:
        return artifacts
    class_entries = draft.get(fields.CLASSES)
    classes = None if class_entries is None else given_classes(class_entries, request.folder)
    with listener.building() as stage:
        built = build_pretrained(model, classes, report=listener.note, stage=stage, takes_texts=True)
    if classes and classes.descriptions and not class_texts(load_manifest(built, verify=False)):
        listener.note(f"{model} does not read texts, so the descriptions of the classes have no effect")
    return built
