"""Write the settings of a run as a run file.

The file's table ``objects`` names data and a model that are on the bus, and ``sources`` names files instead.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

import tomlkit

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.agents.core.schemas.written_settings import file_names
from fedbus.requests.sources import RunObjects, RunSources, objects_of

_HEAD = """# Settings of the fedbus run {run}. fedbus run start --config FILE starts the same run again.
# To use this file on another bus, replace [objects] by [sources]. The run then starts from the artifacts' base model:
# [sources]
"""
# One of these examples follows the head.
_SOURCES_ON_SERVER = '# artifacts = "DIR"\n# data = "DIR"\n# held_out = "DIR"\n# '
_SOURCES_AT_SITES = '# like = "schema.json"\n# code = "FILE.py"\n'
_SOURCES_WITH_TEACHER = '# classes = ["NAME", "NAME"]\n'
_SOURCES_FOR_VISITORS = '# artifacts = "DIR"\n'


def as_toml(started: RunStarted) -> str:
    """Return a run file that starts the same run again on the same bus."""
    if started.config.teaches_sites:
        example = _SOURCES_WITH_TEACHER
    elif started.config.sites:
        example = _SOURCES_AT_SITES
    elif started.config.population.takes_places:
        example = _SOURCES_FOR_VISITORS
    else:
        example = _SOURCES_ON_SERVER + _toml({"partition": started.partition or RunSources.partition})
    # To be repeated, a fork needs its origin too.
    objects = objects_of(started).model_copy(update={"forked_from": started.forked_from})
    return _HEAD.format(run=started.run) + example + "\n" + settings_toml(started.config, objects)


def settings_toml(config: RunConfig, sources: RunObjects | RunSources | None = None) -> str:
    """Return a run file with these settings. Without ``sources`` the run uses the bundled sample and model."""
    # Some settings have another name in run files than in ``RunConfig``.
    content = file_names(config.model_dump(mode="json"))
    # The number of users follows from the list of sites, or from the number of visitors in a round.
    if config.sites:
        del content["users"], content["examples_per_user"]
    elif config.population.takes_places:
        del content["users"]
    if isinstance(sources, RunObjects):
        content["objects"] = sources.model_dump()
    elif sources is not None and sources != RunSources():
        folders = {"artifacts": str(sources.artifacts), "data": str(sources.users)}
        content["sources"] = {**folders, "partition": sources.partition}
    return _toml(content)


def _toml(content: Settings) -> str:
    """Return TOML in ASCII, which no terminal obeys and no encoding of standard output changes."""
    # tomlkit writes other characters only between double quotes, where TOML has this escape for them.
    return re.sub(r"[^\0-~]", lambda found: f"\\U{ord(found[0]):08x}", tomlkit.dumps(_without_nulls(content)))


def _without_nulls(content: Settings) -> dict[str, Any]:
    """Leave out nulls, which TOML lacks, and empty tables. A missing setting means the same."""
    values = {name: _without_nulls(value) if isinstance(value, Mapping) else value for name, value in content.items()}
    return {name: value for name, value in values.items() if value not in (None, {})}
