"""Define the request for a new run, and the listener that reports its preparation."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, TypeVar

from fedbus.agents.core.schemas.setting_list import Settings
from fedbus.agents.runtime.run_control.data_preparation import PreparedData
from fedbus.agents.runtime.run_control.run_file import config_names, read_toml
from fedbus.agents.runtime.run_control.site_lookup import SiteDirectory, with_invited
from fedbus.agents.tools.simulation.blocking import run_to_end
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.data.preparing.options import Preparation
from fedbus.data.wording import Progress

T = TypeVar("T")


@dataclass(frozen=True, kw_only=True)
class Conventions:
    """All differences between the ways to request a run. Each was released, so none can change.

    Attributes:
        prefers_default_partition: a prepared dataset keeps the default partition if the request names artifacts, or if
            the dataset fits the bundled model and is large enough.
        converts_counts: ``users`` may include held-out users and excludes those of edge sites. A quorum above 1 is a
            number of updates.
        stores_defaults: the config lists all settings of the strategy, and no label noise beside a labeller. This
            changes the config's digest, but not the model.
        always_recommends: ``recommended_settings`` apply to every model, and not only to one of ``sources.model``.
    """

    prefers_default_partition: bool = False
    converts_counts: bool = False
    stores_defaults: bool = False
    always_recommends: bool = False


ARGUMENTS = Conventions()
"""A Python function with the argument ``data``. Without it, the arguments are read like a run file."""
RUN_FILE = Conventions(prefers_default_partition=True)
FORM = Conventions(prefers_default_partition=True, stores_defaults=True)
OPTIONS = Conventions(converts_counts=True, stores_defaults=True)
DEMO = replace(OPTIONS, always_recommends=True)


@dataclass(frozen=True)
class RunRequest:
    """The settings of a new run, as a command, a program, a file or the form gave them.

    Attributes:
        settings: only the given ones, with the names of ``RunConfig``. The table ``sources`` names data and model.
        folder: start of relative paths.
        origin: names the settings in error messages.
        knows_sites: whether the run is at sites, which the requester has found invited or will simulate.
        is_live: whether the run starts on a bus, where visitors can reach it.
    """

    settings: Settings
    conventions: Conventions
    folder: Path = Path()
    origin: str = "settings"
    knows_sites: bool = False
    is_live: bool = False

    @classmethod
    def from_file(cls, path: Path) -> RunRequest:
        """Read a run file. Raise RunFileError if it is not valid TOML."""
        return cls(config_names(read_toml(path)), RUN_FILE, path.parent, str(path))

    @classmethod
    def from_settings(cls, settings: Settings, conventions: Conventions, folder: Path = Path()) -> RunRequest:
        """Parse settings with the structure of a run file. Raise RunFileError if that structure is wrong."""
        return cls(config_names(settings), conventions, folder)

    @classmethod
    def from_options(cls, settings: Settings, conventions: Conventions = OPTIONS) -> RunRequest:
        """Take the settings of options or of a form, which already have the names and values of ``RunConfig``."""
        return cls(settings, conventions)

    async def at_invited(self, bus: Bus | SiteDirectory) -> RunRequest:
        """Return the request with the final names of its sites. Raise WrongUsageError if one is not invited."""
        settings = await with_invited(bus, self.settings)
        return replace(self, settings=settings, knows_sites=bool(settings.get("sites")), is_live=True)

    def source(self, name: str) -> Path | None:
        """Return a path of the table ``sources``. Values of other types are refused later, with all settings."""
        value = self.settings.get("sources", {}).get(name)
        return self.folder / value if isinstance(value, str | Path) else None


class PreparationListener:
    """Reports what the preparation of a run does. This class passes lines to ``say``, and shows no progress."""

    def __init__(self, say: Callable[[str], object] = lambda line: None) -> None:
        self._say = say

    def note(self, line: str) -> None:
        """Take a line about a choice, or about slow work that begins."""
        self._say(line)

    def warn(self, line: str) -> None:
        """Take a line about something that the requester may not want."""
        self.note(line)

    def building(self) -> AbstractContextManager[Callable[[str], None]]:
        """Enclose the build of a model. Yield a function that takes the name of each stage."""
        return nullcontext(lambda stage: None)

    def reading(self, preparation: Preparation) -> AbstractContextManager[Progress]:
        """Enclose the conversion of files into datasets. Yield a function that takes its progress."""
        self.note(f"preparing {preparation.source}")
        return _advising_prepare()

    def prepared(self, preparation: Preparation, data: PreparedData, *, has_labels: bool) -> None:
        """Take the result of that conversion. Without ``has_labels``, a labeller replaces the labels of the files."""
        for line in data.notes if has_labels else ():
            self.note(line)
        for finding in (it for it in data.manifests[0].findings if has_labels or it.kind != "labels"):
            self.warn(f"warning: {finding}{' (fedbus.prepare takes such options)' * bool(finding.options)}")

    def run_labeller(self, work: Callable[[Callable[[int, int], None]], Coroutine[Any, Any, T]]) -> T:
        """Run ``work`` to its end. Pass it a function that takes the numbers of labelled examples and of all."""
        self.note("labelling the held-out examples")
        return run_to_end(work(lambda done, total: None))


@contextmanager
def _advising_prepare() -> Iterator[Progress]:
    try:
        yield lambda step, done, total: None
    except FedbusError as error:
        if "--" in error.hint:
            error.add_note('fedbus.prepare takes such options, as in data=fedbus.prepare(FILE, label="COLUMN")')
        raise
