"""Prepare a run at sites.

The server sees no example. So the first model follows from a schema (``sources.like``), or it comes from own code
(``sources.code``), of which each site has a copy.

Three of the code's optional functions matter here: ``initial`` returns the first model, ``load`` reads a site's data
without a schema, and ``evaluate`` scores a model.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

from fedbus.agents.core.learning.confusion import MAX_DENSE_CLASSES
from fedbus.agents.core.rounds.settings import SettingsConflictError
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_kinds import has_class_sums
from fedbus.agents.core.schemas.sources_spec import SourcesSpec
from fedbus.agents.runtime.bundled_files import artifacts_folder
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.code_manifest import CodeManifest
from fedbus.artifacts.manifest import load_manifest
from fedbus.data.sites.schema_files import read_schema
from fedbus.own_code.model import write_initial
from fedbus.own_code.source import read_source
from fedbus.preparing.code_settings import code_of, has_own_model, python_of, with_code_settings
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.models.new_head import with_head_strategy
from fedbus.preparing.sites.site_model import artifacts_for, dataset_fields
from fedbus.preparing.statistics.fit_run import with_task_type
from fedbus.preparing.statistics.fit_start import write_fit
from fedbus.preparing.update_size import check_update_size
from fedbus.preparing.workspace import Workspace
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun, resolve_and_check, sources_spec
from fedbus.requests.sources import SiteSources

_OF_SERVER_DATA = (fields.EXAMPLES_PER_USER, fields.DATA, fields.HELD_OUT, fields.PARTITION)
"""Settings that describe examples on the server, which a run at sites does not have."""
_TRAIN_ON_ALL = fields.TRAIN_ON.to("all")
"""Sites train on all examples by default, and not only on those that the current model gets wrong."""
_SCHEMA_HINT = "write one with fedbus site schema -o schema.json, and add `sources.like=schema.json`"


def prepare_fit(request: RunRequest, workspace: Workspace) -> PreparedRun:
    """Return a fit of the sites' rows, after writing its first model, which follows from the schema alone."""
    _refuse_server_data(request)
    schema = request.source(fields.SCHEMA)
    if schema is None:
        name = request.draft.written(fields.FIT)
        raise WrongUsageError(f"the {name} model needs a schema of the sites' tables", hint=_SCHEMA_HINT)
    dataset, _ = read_schema(schema)
    request = with_task_type(request, dataset)
    run = resolve_and_check(request.draft, request.folder, request.origin)
    assert run.config.table_fit is not None
    folder = workspace.new_folder()
    manifest = write_fit(run.config.table_fit, dataset, folder)
    return replace(run, sources=SiteSources(folder, manifest, dataset_fields(schema)))


def prepare_training(request: RunRequest, workspace: Workspace) -> PreparedRun:
    """Return a run whose sites train weights, after loading its code's first model or building one for its schema."""
    _refuse_server_data(request)
    chosen = request
    request = request.with_defaults(_TRAIN_ON_ALL)
    code = code_of(request)
    functions: frozenset[str] = frozenset()
    if code:
        source = read_source(code)
        functions = source.functions
        # If the code has ``initial``, or ``sources.initial`` names a file, ``has_own_model`` is true from here on.
        request = with_code_settings(request, source)

    # Validate the settings before the slow work on the model. A run with artifacts is resolved again below,
    # because these bring further defaults, such as the learning rate.
    run = resolve_and_check(request.draft, request.folder, request.origin)
    config = run.config
    _check_sources(sources_spec(request.draft), functions, code_has_model=bool(code) and has_own_model(request))
    if config.criterion.class_name and "evaluate" in functions:
        raise SettingsConflictError(f"`best_by={config.best_by}` needs counts by class, and {code} reports means")
    data_format = _data_format(request.source(fields.SCHEMA))
    python = python_of(request)

    if code and has_own_model(request):
        if config.has_stop_rule and "evaluate" not in functions:
            raise SettingsConflictError(f"stopping early needs scores, and {code} has no function evaluate")
        folder = workspace.new_folder()
        manifest = _write_own_model(request, config, code, folder, workspace.listener)
        sources = SiteSources(folder, manifest, data_format, code, python)
    else:
        folder, run = _resolve_with_artifacts(request if code else chosen, workspace.listener, for_code=bool(code))
        sources = SiteSources(folder, load_manifest(folder), data_format, code, python)
    check_update_size(run.config, sources.manifest.trainable_count)
    return replace(run, sources=sources)


def _write_own_model(
    request: RunRequest, config: RunConfig, code: str, folder: Path, listener: PreparationListener
) -> CodeManifest:
    """Write the first model into ``folder``, from the file ``sources.initial`` or the code's ``initial``."""
    initial = request.source(fields.INITIAL)
    with listener.building() as stage:
        stage("loading the first model")
        return write_initial(
            code, folder, initial=initial, python=python_of(request), seed=config.seed, params=config.params
        )


def _resolve_with_artifacts(
    request: RunRequest, listener: PreparationListener, *, for_code: bool
) -> tuple[Path, PreparedRun]:
    """Find or build artifacts for the schema. Return their folder, and the run with their defaults.

    ``for_code`` is true if own code will train this model.
    """
    schema = request.source(fields.SCHEMA)
    assert schema is not None, "_check_sources demands a schema or an own model"
    draft = request.draft
    named = draft.get(fields.ARTIFACTS)
    named_folder = artifacts_folder(named, request.folder) if named else None
    folder = artifacts_for(schema, request.pretrained_model, named_folder, listener, for_code=for_code)
    if not for_code:
        draft = with_criterion(with_head_strategy(request, folder, listener.note).draft, schema)
    if not has_class_sums(draft.get(fields.STRATEGY)):
        draft = draft.with_defaults(_TRAIN_ON_ALL)
    # The artifacts now replace all sources from which they were built.
    draft = draft.without(fields.SOURCES).changed(fields.ARTIFACTS.to(folder))
    return folder, resolve_and_check(draft, origin=request.origin)


def _refuse_server_data(request: RunRequest) -> None:
    for field in _OF_SERVER_DATA:
        if field in request.draft:
            raise WrongUsageError(
                f"a run at sites cannot have `{field.key}`: each site trains on all its own examples",
                hint="leave it out; a site names its data in fedbus site join",
            )


def _data_format(schema: Path | None) -> dict[str, Any]:
    """Return the fields of ``RunDataset`` with which sites encode their data.

    Raise WrongUsageError if the label is a survival time, which the schema shows by naming an ``event`` column. Only
    ``prepare_fit`` supports such labels.
    """
    if schema is None:
        # The code's ``load`` reads the data, so the server does not know their classes.
        return {"classes": ()}
    data_format = dataset_fields(schema)
    table = data_format["table"]
    if table and table.event:
        raise WrongUsageError(f"{schema} has survival times, which need Cox's model", hint="use `sources.model=linear`")
    return data_format


def _check_sources(spec: SourcesSpec, functions: frozenset[str], *, code_has_model: bool) -> None:
    """Check that the run has one first model, and one way to read the data. ``functions`` are those of its code."""
    if not spec.code and (spec.initial or spec.python):
        raise WrongUsageError("`sources.initial` and `sources.python` are for own code", hint="add `sources.code`")
    if not (spec.code or spec.like):
        raise WrongUsageError(
            "a run at sites needs a schema of their data, or `sources.code`",
            hint=f"{_SCHEMA_HINT}; unlabelled photos need only `sources.classes=NAME,NAME`",
        )
    first_models = [model for model in (code_has_model, spec.model, spec.artifacts) if model]
    if len(first_models) > 1:
        raise WrongUsageError(
            "the run has two first models", hint="keep one: that of the code, `sources.model` or `sources.artifacts`"
        )
    # Unless the code brings a model, fedbus builds one from the schema. Code that loads the data itself has no schema.
    if not code_has_model and ("load" in functions or not spec.like):
        raise WrongUsageError(
            f"{spec.code} has no function initial, which returns the first model",
            hint="add it, or pass `sources.initial=FILE`" + ("" if "load" in functions else " or `sources.like`"),
        )
    if not spec.like and "load" not in functions:
        raise WrongUsageError(
            f"{spec.code} has no function load, so sites need a schema of their data", hint=_SCHEMA_HINT
        )
    if spec.like and "load" in functions:
        raise WrongUsageError(f"{spec.code} reads the data itself, and needs no schema", hint="omit `sources.like`")


def with_criterion(draft: Draft, like: Path) -> Draft:
    """Make the AUC the default criterion for the best round, if the run trains the suggested classifier of a table.

    If a class is rare, accuracy would prefer an early model that always predicts the frequent class. A run that stops
    at a target (``stop_at``) keeps accuracy, because another criterion would change what the target means. Call this
    only for runs without own code.
    """
    dataset, _ = read_schema(like)
    # There is no AUC for a regression, or for very many classes.
    has_auc = (
        dataset.table is not None and dataset.continuous_label is None and len(dataset.classes) <= MAX_DENSE_CLASSES
    )
    is_suggested = not draft.is_on(fields.ARTIFACTS)
    if has_auc and is_suggested and not draft.is_on(fields.STOP_AT):
        return draft.with_defaults(fields.BEST_BY.to("auc"))
    return draft
