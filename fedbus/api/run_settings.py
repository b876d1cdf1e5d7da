"""Prepare a run from the arguments of a Python function such as ``fedbus.simulate``, and pass on the run's warnings.

The arguments become the same ``RunRequest`` as the options of a command. What a command would print reaches the program
through ``logging`` and ``warnings``.

Data are *raw* until ``fedbus.prepare`` has made a dataset of them.
"""

from __future__ import annotations

import logging
import os
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.fits import FITS
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.sources_spec import SITE_SOURCES
from fedbus.agents.core.strategies.registry import register_strategy
from fedbus.agents.runtime.bundled_files import artifacts_folder
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.manual import with_local_pages
from fedbus.bus.process.logs import escaped
from fedbus.data.dataset import MANIFEST_NAME, USERS
from fedbus.labels.from_run import list_if_possible
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.notices.data_notices import DataNotice
from fedbus.preparing.preparer import RunPreparer
from fedbus.preparing.raw_sources import is_raw
from fedbus.requests.parsing import config_names, parse_draft
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import RunSources

if TYPE_CHECKING:
    from fedbus.api.datasets import Dataset, SuggestedModel

    type Data = Dataset | str | os.PathLike[str] | None
    type Artifacts = SuggestedModel | str | os.PathLike[str] | None


class WrongArgumentError(FedbusError):
    """An argument of a Python function has the wrong type. The hint shows how to make the right one."""

    code = "wrong_argument"


class ProtectionWarning(UserWarning):
    """A run's privacy has a weakness, such as noise that is too strong or an ε that is too large for a promise."""


Settings = Mapping[str, Any] | str | os.PathLike[str] | RunConfig
SHORTHANDS = (*SITE_SOURCES, "classes")
"""The settings of the table ``sources`` that are keyword arguments too."""


@contextmanager
def prepared_run(
    config: Settings | None,
    settings: Mapping[str, Any],
    data: Data,
    model: Artifacts,
    find_sites: Callable[[RunRequest], RunRequest] = lambda request: request,
) -> Iterator[PreparedRun]:
    """Prepare the run for the arguments of a function such as ``fedbus.simulate``. Its files last for the block.

    Args:
        config: all settings at once, as a mapping, the path of a run file or a ``RunConfig``, or None.
        settings: the settings that were passed as keyword arguments.
        find_sites: returns the request with the final names of its sites.

    Raises:
        TypeError: ``config`` is combined with single settings, data or a model.
        FedbusError: a setting, the data or the model cannot be used.
    """
    chosen = config_or_settings(config, settings)
    if not isinstance(chosen, Mapping) and (data is not None or model is not None):
        raise TypeError("pass data and model with single settings, not with a whole config")
    if isinstance(chosen, RunConfig):
        yield PreparedRun(chosen, RunSources())
        return
    request = request_of(chosen, data, model) if isinstance(chosen, Mapping) else RunRequest.from_file(Path(chosen))
    # Log progress and notes only for raw data and plans. Both involve guesses that the caller must see.
    has_guesses = is_raw(request.source(fields.DATA)) or request.draft.is_on(fields.PLAN_FILE)
    listener = PreparationListener(_log) if has_guesses else None
    with closing(RunPreparer(listener)) as preparer:
        yield preparer.prepare(find_sites(request))


def config_or_settings(config: Settings | None, settings: Mapping[str, Any]) -> Settings:
    """Return the one that is given. Raise TypeError if both are."""
    if config is not None and settings:
        raise TypeError(f"pass a config or settings, not both: {', '.join(settings)}")
    return settings if config is None else config


def request_of(settings: Mapping[str, Any], data: Data, model: Artifacts) -> RunRequest:
    """Return the request with these settings, data and model. The strategy can be a class."""
    draft = _parse_arguments(settings)
    strategy = draft.written(fields.STRATEGY)
    if isinstance(strategy, type):
        draft = draft.changed(fields.STRATEGY.to(register_strategy(strategy)))
    if data is not None:
        draft = draft.changed(fields.DATA.to(_path_of(data)))
    if model is not None:
        draft = draft.changed(_source_of_model(model, draft))
    return RunRequest(draft)


def _parse_arguments(settings: Mapping[str, Any]) -> Draft:
    """Parse keyword arguments. Some are shorthands, such as ``code=…`` for ``sources={"code": …}``."""
    tables = config_names(settings)
    arguments = {name: tables.pop(name, None) for name in SHORTHANDS}
    sources = {name: value for name, value in arguments.items() if value is not None}
    return Draft(tables).changed(parse_draft({"sources": sources}))


def _source_of_model(model: SuggestedModel | str | os.PathLike[str], draft: Draft) -> Draft:
    """Return the setting for the argument ``model``, which names either a model to build or built artifacts."""
    if not isinstance(model, str | os.PathLike):
        if not hasattr(model, "folder"):
            raise WrongArgumentError(
                f"model is a name, a folder with artifacts or the result of suggest_model, not {type(model).__name__}",
                hint="build the artifacts of your own model first: fedbus artifacts build --model FILE.py:NAME -o DIR",
            )
        return fields.ARTIFACTS.to(model.folder)
    if _needs_build(Path(model), draft):
        return fields.MODEL.to(os.fspath(model))
    return fields.ARTIFACTS.to(Path(model))


def warn_of(notices: Iterable[Notice], *, depth: int = 1) -> None:
    """Log a run's notices about its data, and issue its other warnings as one ``ProtectionWarning``.

    Notices about data go through ``logging``, which prints them by default, so that they cannot stop a program that
    treats warnings as errors. The other warnings concern the run's protection, such as its differential privacy.

    Args:
        depth: the number of functions of fedbus between the program and this one.
    """
    lines = []
    for notice in notices:
        if isinstance(notice, DataNotice):
            _log(notice.text)
        elif notice.is_warning:
            lines.append(notice.text)
    if lines:
        warnings.warn("\n".join(lines), ProtectionWarning, stacklevel=depth + 2)


def log_doubts(lines: Iterable[str]) -> None:
    """Log each doubt as a warning."""
    for line in lines:
        _log(f"warning: {line}")


async def write_label_list(bus: EventBus, started: RunStarted) -> None:
    """Write the list of a run with a labeller, and log how to review it."""
    if labels := await list_if_possible(bus, started, lambda line: log_doubts([line])):
        _log(f"{labels.path} has the photos' labels; to correct them, run {labels.review_command}")


def _log(line: str) -> None:
    logging.getLogger("fedbus").warning(escaped(with_local_pages(line)))


def _path_of(data: Dataset | str | os.PathLike[str]) -> Path:
    """Return the path of the training data. Prepared data have them in the subfolder ``USERS``."""
    path = data if isinstance(data, str | os.PathLike) else getattr(data, "folder", None)
    if not isinstance(path, str | os.PathLike):
        raise WrongArgumentError(
            f"data is a path or the result of fedbus.prepare, not this {type(data).__name__}",
            hint="data=fedbus.prepare(…)",
        )
    if not Path(path).exists():
        raise WrongArgumentError(f"{path} does not exist", hint="name a folder of photos, or a file with data")
    return Path(path) / USERS if (Path(path) / USERS / MANIFEST_NAME).is_file() else Path(path)


def _needs_build(model: Path, draft: Draft) -> bool:
    """Return whether ``model`` names a model that fedbus has to create, and not a folder with built artifacts."""
    if (artifacts_folder(model) / MANIFEST_NAME).is_file():
        return False
    if str(model) in FITS:
        # These are the names of statistical models, such as "linear".
        return True
    if draft.is_on(fields.SITES) and fields.CLASSES in draft:
        # The sites' teacher is always built.
        return True
    if fields.VISITORS in draft:
        # Visitors bring their own examples, so there are no data to go by. An existing folder without artifacts is then
        # a saved pretrained model.
        has_raw_input = is_raw(model)
    else:
        # A pretrained model is built for the classes of raw data, or for those in the schema file of a run at sites.
        has_raw_input = is_raw(draft.get(fields.DATA if fields.DATA in draft else fields.SCHEMA))
    if has_raw_input:
        return True
    # Otherwise, only a name on the Hugging Face hub counts: OWNER/NAME, where OWNER is not a local folder.
    return len(model.parts) == 2 and not model.parent.exists()
