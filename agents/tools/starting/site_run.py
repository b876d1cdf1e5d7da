"""Prepare a run at sites, whose model comes from a schema or from the sites' own code."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

from fedbus.agents.core.rounds.settings import SettingsConflictError
from fedbus.agents.core.schemas.run_config import LEARNING_RATE
from fedbus.agents.core.schemas.setting_list import SourcesSpec, all_settings, flat, tables_merged
from fedbus.agents.runtime.bundled_files import artifacts_folder
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.own_code.app_check import check_app
from fedbus.agents.runtime.own_code.model import write_initial
from fedbus.agents.runtime.own_code.source import FLOWER, Source, read_source
from fedbus.agents.runtime.run_control.run_file import PreparedRun, resolve_choices
from fedbus.agents.runtime.run_control.run_sources import SiteSources
from fedbus.agents.tools.simulation.update_size import check_update_size
from fedbus.agents.tools.starting.fit_run import prepare_fit_at_sites
from fedbus.agents.tools.starting.request import PreparationListener, RunRequest
from fedbus.agents.tools.starting.site_model import artifacts_for, dataset_fields, with_criterion
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.task_type_names import OWN_CODE

_OF_SERVER_DATA = ("images_per_user", "sources.data", "sources.held_out", "sources.partition", "sources.sites")
_SCHEMA = "write one with fedbus site schema -o schema.json, and add `sources.like=schema.json`"


def prepare_at_sites(request: RunRequest, folder: Path, listener: PreparationListener) -> PreparedRun:
    """Return the run of a request whose sites are final. The first model of own code is written into ``folder``.

    Raises:
        FedbusError: the settings cannot work at sites, or the schema, the code or the model cannot be used.
    """
    given = dict(flat(request.settings))
    for path in sorted(given.keys() & _OF_SERVER_DATA):
        raise WrongUsageError(
            f"a run at sites cannot have `{all_settings()[path].key}`: each site trains on all its own examples",
            hint="leave it out; a site names its data in fedbus site join",
        )
    like = request.source("like")
    if fit := request.settings.get("fit"):
        if like is None:
            raise WrongUsageError(f"the {fit} model needs a schema of the sites' tables", hint=_SCHEMA)
        return prepare_fit_at_sites(request, like, folder)
    source = read_source(code) if (code := code_of(request)) else None
    settings, functions = settings_for_code(request, source), source.functions if source else frozenset[str]()
    has_own_model = bool(code) and settings.get("kind") == OWN_CODE
    # Find wrong settings before the slow work.
    run = resolve_choices(settings, request.folder, request.origin)
    config, spec = run.config, SourcesSpec.model_validate(settings.get("sources", {}))
    _check_sources(spec, functions, has_own_model=has_own_model)
    if config.criterion.class_name and "evaluate" in functions:
        raise SettingsConflictError(f"`best_by={config.best_by}` needs counts by class, and {code} reports means")
    fields: dict[str, Any] = {"classes": ()} | (dataset_fields(like) if like else {})
    if (table := fields.get("table")) and table.event:
        raise WrongUsageError(f"{like} has survival times, which need Cox's model", hint="use `sources.model=linear`")
    python = python_of(request)
    if code and has_own_model:
        if config.has_stop_rule and "evaluate" not in functions:
            raise SettingsConflictError(f"stopping early needs scores, and {code} has no function evaluate")
        initial = request.source("initial")
        with listener.building() as stage:
            stage("loading the first model")
            manifest = write_initial(
                code, folder, initial=initial, python=python, seed=config.seed, params=config.params
            )
        sources = SiteSources(folder, manifest, fields, code, python)
    else:
        assert like is not None
        model = str(local) if (local := request.source("model")) and local.exists() else spec.model
        given_artifacts = spec.artifacts and artifacts_folder(spec.artifacts, request.folder)
        folder = artifacts_for(like, model, given_artifacts, listener, for_code=bool(code))
        if not code:
            settings = with_criterion(settings, like)
        run = resolve_choices(settings | {"sources": {"artifacts": folder}}, where=request.origin)
        sources = SiteSources(folder, load_manifest(folder), fields, code, python)
    check_update_size(config, sources.manifest.trainable_count)
    return replace(run, sources=sources)


def settings_for_code(request: RunRequest, source: Source | None) -> dict[str, Any]:
    """Return the settings with training on all examples, and with the defaults and the digest of any own code.

    Raises:
        OwnCodeError: the code is a Flower app that works only with its ServerApp.
    """
    settings = tables_merged({"training": {"select": "all"}}, request.settings)
    if source is None:
        return settings
    check_app(source)
    settings = tables_merged({"training": {"epochs": 1}}, settings) | {"code_digest": source.digest}
    if "initial" in source.functions or request.source("initial"):
        return tables_merged({"training": {"learning_rate": LEARNING_RATE}}, settings) | {"kind": OWN_CODE}
    return settings


def python_of(request: RunRequest) -> Path | None:
    """Return the interpreter of the request's code. A name without a folder is searched in ``PATH``."""
    if (path := request.source("python")) is None:
        return None
    given = Path(request.settings["sources"]["python"])
    return path.expanduser().absolute() if len(given.parts) > 1 else given


def code_of(request: RunRequest) -> str | None:
    """Return the request's code as ``read_source`` takes it. Refuse a learning rate for a Flower app."""
    if request.source("code") is None:
        return None
    code = str(request.settings["sources"]["code"])
    rates = [path for path, _ in flat(request.settings) if path.startswith("training.learning_rate")]
    if not code.startswith(FLOWER):
        return str(request.folder / code)
    if rates:
        raise WrongUsageError(f"a Flower app would ignore `{rates[0]}`", hint="set its config with `params`")
    return FLOWER + str(request.folder / code.removeprefix(FLOWER))


def _check_sources(spec: SourcesSpec, functions: frozenset[str], *, has_own_model: bool) -> None:
    if not spec.code and (spec.initial or spec.python):
        raise WrongUsageError("`sources.initial` and `sources.python` are for own code", hint="add `sources.code`")
    if not (spec.code or spec.like):
        raise WrongUsageError("a run at sites needs a schema of their data, or `sources.code`", hint=_SCHEMA)
    if has_own_model + bool(spec.model) + bool(spec.artifacts) > 1:
        raise WrongUsageError(
            "the run has two first models", hint="keep one: that of the code, `sources.model` or `sources.artifacts`"
        )
    if not has_own_model and ("load" in functions or not spec.like):
        raise WrongUsageError(
            f"{spec.code} has no function initial, which returns the first model",
            hint="add it, or pass `sources.initial=FILE`" + ("" if "load" in functions else " or `sources.like`"),
        )
    if not spec.like and "load" not in functions:
        raise WrongUsageError(f"{spec.code} has no function load, so sites need a schema of their data", hint=_SCHEMA)
    if spec.like and "load" in functions:
        raise WrongUsageError(f"{spec.code} reads the data itself, and needs no schema", hint="omit `sources.like`")
