"""Prepare a run whose model is solved from sums: ``--model linear`` or ``--model additive``."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from fedbus.agents.core.rounds.fit_settings import FIXED, OF_AVERAGING
from fedbus.agents.core.schemas.fits import CONCORDANCE, FITS
from fedbus.agents.core.schemas.setting_list import Settings, all_settings, flat
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.run_control.fit_start import planned_fit, write_fit
from fedbus.agents.runtime.run_control.run_file import PreparedRun, resolve_choices
from fedbus.agents.runtime.run_control.run_sources import SiteSources
from fedbus.agents.tools.starting.request import DEMO, RunRequest
from fedbus.agents.tools.starting.site_model import dataset_fields
from fedbus.artifacts.task_type_names import TASK_TYPES_OF_FITS
from fedbus.data.dataset import DatasetManifest
from fedbus.data.sites.schema_files import read_schema

_CRITERIA_AT_SITES = {"classes": "auc", "quantity": "accuracy", "survival": f"max:{CONCORDANCE}"}
"""The score with which displays lead. It selects nothing, because the last model of a fit is its result."""


def names_fit(request: RunRequest) -> bool:
    """Return whether the request's model is a fit. A saved pretrained model may have the same name."""
    folder = request.source("model")
    is_saved_model = folder is not None and (folder / "config.json").is_file()
    return str(request.settings.get("sources", {}).get("model")) in FITS and not is_saved_model


def read_fit(request: RunRequest, note: Callable[[str], None]) -> RunRequest:
    """Return the request with the setting ``fit`` in place of such a model, and without the settings of averaging.

    These are no error, because an experiment gives the same settings to a fit and to the runs beside it.
    """
    if not names_fit(request):
        return request
    sources = dict(request.settings["sources"])
    name = str(sources.pop("model"))
    if not request.knows_sites and sources.pop("artifacts", None):
        note(f"the {name} model does not use the training artifacts")
    for other in filter(sources.get, ("artifacts", "code", "initial", "python", "sites")):
        raise WrongUsageError(f"the {name} model cannot have `sources.{other}`", hint="leave one of them out")
    trains_on_clients = request.is_live or request.conventions == DEMO
    if trains_on_clients and not request.knows_sites:
        raise WrongUsageError(
            f"the {name} model needs sites or a simulation, because clients and tabs do not compute sums",
            hint="use fedbus simulate, or fedbus run start --sites all --like schema.json",
        )
    if not (request.knows_sites or sources.get("data")):
        raise WrongUsageError(f"the {name} model needs a table", hint="add `sources.data=FILE`")
    # Simulated users who miss a round would make the fit begin again and again.
    unused = OF_AVERAGING if request.knows_sites else (*OF_AVERAGING, "quorum")
    settings = {key: value for key, value in request.settings.items() if key not in unused}
    dropped = {key: value for key, value in request.settings.items() if key in unused}
    keys = [f"`{all_settings()[path].key}`" for path, _ in flat(dropped) if path in all_settings()]
    if keys:
        note(f"the {name} model ignores {', '.join(keys)}: it comes from sums, and ends when it has converged")
    return replace(request, settings={**settings, **FIXED, "sources": sources, "fit": name})


def with_task_type(settings: Settings, dataset: DatasetManifest) -> dict[str, Any]:
    """Return a fit's settings with the task type of its data. Raise FedbusError if the fit cannot take these."""
    if settings["fit"] not in FITS:
        raise WrongUsageError(
            f"there is no fit {settings['fit']!r}", hint=f"set `sources.model` to {' or '.join(FITS)}"
        )
    study, _ = planned_fit(settings["fit"], dataset)
    criterion = {"best_by": _CRITERIA_AT_SITES[study.family]} if settings.get("sites") else {}
    return {**FIXED, **criterion, **settings, "kind": TASK_TYPES_OF_FITS[study.family]}


def prepare_fit_at_sites(request: RunRequest, like: Path, folder: Path) -> PreparedRun:
    """Return the run of a fit at sites. Its base model is written into ``folder``."""
    dataset, _ = read_schema(like)
    run = resolve_choices(with_task_type(request.settings, dataset), request.folder, request.origin)
    assert run.config.fit is not None
    manifest = write_fit(run.config.fit, dataset, folder)
    return replace(run, sources=SiteSources(folder, manifest, dataset_fields(like)))
