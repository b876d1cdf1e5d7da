"""Define the request for a new run: its parsed settings, and the way in which they were given."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import AnyField, Draft, SettingField
from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus
from fedbus.tools.run_control.parsing import parse_draft
from fedbus.tools.run_control.run_file import read_toml
from fedbus.tools.run_control.site_lookup import SiteDirectory, with_invited


@dataclass(frozen=True, kw_only=True)
class Conventions:
    """The ways in which commands, Python functions, run files and the dashboard read the same settings differently.

    Attributes:
        prefers_default_partition: the partition is normally adapted to a prepared dataset. With this flag, a request
            with a labeller or a number of examples keeps the default one if it names the artifacts of a model, or if
            the dataset suits the model that comes with fedbus and has enough examples.
        converts_counts: numbers are converted from the way in which people count. ``users`` may include users who are
            held out for evaluation, and does not include those at edges.
            A quorum above 1 is a number of updates, and not a fraction.
        stores_defaults: the run's stored config also lists the strategy's default settings, and has no label noise if
            a labeller supplies the labels. This changes the config's digest, but not the trained model.
        is_demo: the bundled model gets the strategy of ``recommended_for_demo``.
    """

    prefers_default_partition: bool = False
    converts_counts: bool = False
    stores_defaults: bool = False
    is_demo: bool = False


ARGUMENTS = Conventions()
"""For a Python function that gets the argument ``data``. Without that argument, it uses ``RUN_FILE``."""
RUN_FILE = Conventions(prefers_default_partition=True)
"""For a TOML file with the settings of a run."""
FORM = Conventions(prefers_default_partition=True, stores_defaults=True)
"""For the dashboard's form."""
OPTIONS = Conventions(converts_counts=True, stores_defaults=True)
"""For the options of a command."""
DEMO = replace(OPTIONS, is_demo=True)
"""For the options of ``fedbus demo``."""


@dataclass(frozen=True)
class RunRequest:
    """The settings of a new run, as a command, a program, a file or the form gave them.

    Attributes:
        draft: only the chosen settings. Those in the table ``sources`` name data and model.
        folder: the folder that paths in the settings are relative to.
        origin: where the settings come from, such as the path of the run file, for error messages.
        knows_sites: whether the run trains at sites whose names are settled. Either ``at_invited`` has checked their
            invitations, or the requester will simulate them.
        is_live: whether the run starts on a running fedbus, and not in a simulation.
        needs_training: whether the requester counts on training steps, such as those of its own function.
        summaries: for a plan, the JSON of each site that has sent its summary.
    """

    draft: Draft
    conventions: Conventions
    folder: Path = Path()
    origin: str = "settings"
    knows_sites: bool = False
    is_live: bool = False
    needs_training: bool = False
    summaries: Mapping[str, bytes] | None = None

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
        """Return the path in a setting of the table ``sources``, or None if it is not set or is no path.

        A value of a wrong type raises no error here, because all settings are validated together later.
        """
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

    async def at_invited(self, bus: EventBus) -> RunRequest:
        """Mark the request as live, and replace its setting ``sites``, if any, by the sorted names of the sites.

        Raises WrongUsageError if one of them has no valid invitation to this fedbus, or cannot take part in a plan.
        """
        assert isinstance(bus, Bus | SiteDirectory)
        draft = await with_invited(bus, self.draft)
        request = replace(self, draft=draft, knows_sites=draft.is_on(fields.SITES), is_live=True)
        if not (request.knows_sites and draft.is_on(fields.PLAN_FILE)):
            return request
        from fedbus.tools.run_control.study_start import summaries_for_plan

        sites = draft.get(fields.SITES)
        return replace(request, summaries=await summaries_for_plan(bus, sites or ()))
