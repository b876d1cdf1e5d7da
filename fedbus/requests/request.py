"""Define the request for a run, with settings that mean the same in commands, Python, files and the form."""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import AnyField, Draft, SettingField
from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus
from fedbus.coordinator.site_lookup import SiteDirectory, summaries_for_plan, with_invited
from fedbus.data.toml_text import decode_toml, parse_toml
from fedbus.requests.parsing import RunFileError, parse_draft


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
    folder: Path = Path()
    origin: str = "settings"
    knows_sites: bool = False
    is_live: bool = False
    needs_training: bool = False
    summaries: Mapping[str, bytes] | None = None

    @classmethod
    def from_file(cls, path: Path) -> RunRequest:
        """Read a run file. Raise RunFileError if it is not valid TOML."""
        return cls(parse_draft(read_toml(path)), path.parent, str(path))

    @classmethod
    def from_settings(cls, settings: Settings, folder: Path = Path()) -> RunRequest:
        """Parse settings with the structure of a run file. Raise RunFileError if that structure is wrong."""
        return cls(parse_draft(settings), folder)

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
        sites = draft.get(fields.SITES)
        return replace(request, summaries=await summaries_for_plan(bus, sites or ()))


def read_toml(path: Path) -> dict[str, Any]:
    """Return the content of a TOML file.

    Raises:
        RunFileError: the file cannot be read, or is not valid.
    """
    try:
        return parse_toml(decode_toml(path.read_bytes()))
    except OSError as error:
        raise RunFileError(f"{path} cannot be read: {error.strerror or error}") from None
    except ValueError as error:
        raise RunFileError(f"{path} is not a valid TOML file: {error}") from None


def new_run_name(prefix: str = "run") -> str:
    """Return a unique name that sorts by time."""
    return f"{prefix}-{datetime.now():%Y%m%d-%H%M%S}-{secrets.token_hex(2)}"
