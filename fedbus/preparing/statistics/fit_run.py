"""Give a request the settings of a fit: ``--model linear`` or ``--model additive``.

Simulations and runs at sites share these steps: ``read_fit`` comes first, and ``with_task_type`` once the table's
columns are known.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import SettingField
from fedbus.agents.core.schemas.fits import FITS, PLAN, FitName
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.data.dataset import DatasetManifest
from fedbus.preparing.statistics.fit_start import formula_and_base
from fedbus.requests.request import RunRequest
from fedbus.statistics.fit_settings import FIXED, OF_AVERAGING
from fedbus.statistics.fits.families import family_of


def names_fit(request: RunRequest) -> bool:
    """Return whether the request's model is a fit, and not the folder of a pretrained model with the same name."""
    folder = request.source(fields.MODEL)
    is_saved_model = folder is not None and (folder / "config.json").is_file()
    return str(request.draft.written(fields.MODEL)) in FITS and not is_saved_model


def read_fit(request: RunRequest, note: Callable[[str], None]) -> RunRequest:
    """If the request's model is a fit, move its name to the setting ``fit``, and drop the settings of averaging.

    These are the settings of federated averaging, such as the rounds and the strategy. They cause only a note and no
    error, because an experiment gives the same settings to a fit and to the runs that it is compared with.
    """
    if not names_fit(request):
        return request
    name = cast(FitName, str(request.draft.written(fields.MODEL)))
    # At real or simulated sites, ``_check_can_fit`` refuses artifacts. Elsewhere they are dropped with a note.
    if not request.knows_sites:
        if request.draft.is_on(fields.ARTIFACTS):
            note(f"the {name} model does not use the training artifacts")
        request = request.without(fields.ARTIFACTS)
    _check_can_fit(request, name)
    request = _without_averaging(request, name, note)
    return request.without(fields.MODEL).changed(FIXED, fields.FIT.to(name))


def _check_can_fit(request: RunRequest, name: FitName) -> None:
    """Refuse a second model, users who cannot compute sums, and a simulation without data."""
    # These settings belong to a neural network or to custom code.
    for field in (fields.ARTIFACTS, fields.CODE, fields.INITIAL, fields.PYTHON):
        if request.draft.is_on(field):
            raise WrongUsageError(f"the {name} model cannot have `{field.key}`", hint="leave one of them out")
    # A live run trains on native clients and browser tabs, unless it has sites.
    if request.is_live and not request.knows_sites:
        raise WrongUsageError(
            f"the {name} model needs sites or a simulation, because clients and tabs do not compute sums",
            hint="use fedbus simulate, or fedbus run start --sites all --like schema.json",
        )
    if not (request.knows_sites or request.draft.is_on(fields.DATA)):
        raise WrongUsageError(f"the {name} model needs a table", hint="add `sources.data=FILE`")


def _without_averaging(request: RunRequest, name: FitName, note: Callable[[str], None]) -> RunRequest:
    """Drop the settings that a fit ignores, and name them in a note."""
    ignored = list(OF_AVERAGING)
    if not request.knows_sites:
        # A fit restarts whenever other users answer than in the round before. With a quorum, that could be every round.
        ignored.append(fields.QUORUM.path)
    remaining = request.without(*map(SettingField, ignored))
    # An ignored name can stand for a group of settings. Comparing both drafts shows which ones were actually given.
    kept_paths = remaining.draft.paths()
    dropped_paths = [path for path in request.draft.paths() if path not in kept_paths]
    keys = [f"`{all_settings()[path].key}`" for path in dropped_paths if path in all_settings()]
    if keys:
        note(f"the {name} model ignores {', '.join(keys)}: it comes from sums, and ends when it has converged")
    return remaining


def with_task_type(request: RunRequest, dataset: DatasetManifest) -> RunRequest:
    """Return a fit's request with the task type of its data. Raise FedbusError if the fit cannot take these."""
    draft = request.draft
    name = draft.get(fields.FIT)
    # ``get`` gives None for an invalid value, and ``written`` returns it as the user wrote it.
    if name is None or name == PLAN:
        raise WrongUsageError(
            f"there is no fit {draft.written(fields.FIT)!r}", hint=f"set `sources.model` to {' or '.join(FITS)}"
        )
    formula, _ = formula_and_base(name, dataset)
    family = family_of(formula)
    if draft.is_on(fields.SITES):
        # The criterion selects no round, because the last model of a fit is its result.
        request = request.with_defaults(fields.BEST_BY.to(family.criterion))
    # If a run file sets ``fit`` itself, ``read_fit`` has not added ``FIXED``. Add it as defaults here, but leave a
    # section ``training`` of that file as it is.
    defaults = FIXED.without(fields.TRAINING) if fields.TRAINING in draft else FIXED
    return request.with_defaults(defaults).changed(fields.TASK_TYPE.to(family.task_type))
