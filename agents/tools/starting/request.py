"""Define the request for a new run: its parsed settings, and the way in which they were given.

Commands, Python functions, run files and the dashboard each make a ``RunRequest``, and pass it to ``RunPreparer``. A
request is immutable. Each step of the preparation returns one whose draft is more complete.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import AnyField, Draft, SettingField
from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.agents.runtime.run_control.parsing import parse_draft
from fedbus.agents.runtime.run_control.run_file import read_toml
from fedbus.agents.runtime.run_control.site_lookup import SiteDirectory, with_invited
from fedbus.bus.client import Bus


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
        draft: only the chosen settings. Those in the table ``sources`` name data and model.
        folder: start of relative paths.
        origin: names the settings in error messages.
        knows_sites: whether the run is at sites, which the requester has found invited or will simulate.
        is_live: whether the run starts on a bus, where visitors can reach it.
    """

    draft: Draft
    conventions: Conventions
    folder: Path = Path()
    origin: str = "settings"
    knows_sites: bool = False
    is_live: bool = False

    @classmethod
    def from_file(cls, path: Path) -> RunRequest:
        """Read a run file. Raise RunFileError if it is not valid TOML."""
        return cls(parse_draft(read_toml(path)), RUN_FILE, path.parent, str(path))

    @classmethod
    def from_settings(cls, settings: Settings, conventions: Conventions, folder: Path = Path()) -> RunRequest:
        """Parse settings with the structure of a run file. Raise RunFileError if that structure is wrong."""
        return cls(parse_draft(settings), conventions, folder)

    @classmethod
    def from_options(cls, settings: Settings, conventions: Conventions = OPTIONS) -> RunRequest:
        """Take the settings of options or of a form, which already have the names and values of ``RunConfig``."""
        return cls(Draft(settings), conventions)

    @property
    def is_for_visitors(self) -> bool:
        """Whether the visitors of a web page will train."""
        return self.is_live and fields.VISITORS in self.draft

    @property
    def pretrained_model(self) -> str | None:
        """The folder that ``sources.model`` names if it exists, or else that name, for the Hugging Face hub."""
        folder = self.source(fields.MODEL)
        if folder and folder.exists():
            return str(folder)
        return self.draft.get(fields.MODEL)

    def source(self, field: SettingField[Path] | SettingField[str]) -> Path | None:
        """Return a path of the table ``sources``. Values of other types are refused later, with all settings."""
        value = self.draft.written(field)
        return self.folder / value if isinstance(value, str | Path) else None

    def changed(self, *changes: Draft) -> RunRequest:
        """Return the request with further settings, which replace those that it has."""
        return replace(self, draft=self.draft.changed(*changes))

    def with_defaults(self, *defaults: Draft) -> RunRequest:
        """Return the request with those of the further settings that it lacks."""
        return replace(self, draft=self.draft.with_defaults(*defaults))

    def without(self, *settings: AnyField) -> RunRequest:
        """Return the request without these settings or tables."""
        return replace(self, draft=self.draft.without(*settings))

    async def at_invited(self, bus: Bus | SiteDirectory) -> RunRequest:
        """Return the request with the final names of its sites. Raise WrongUsageError if one is not invited."""
        draft = await with_invited(bus, self.draft)
        return replace(self, draft=draft, knows_sites=draft.is_on(fields.SITES), is_live=True)
