"""Write the settings of a run as a run file.

The file's table ``objects`` names data and a model that are on the bus, and ``sources`` names files instead.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.agents.core.schemas.written_settings import file_names
from fedbus.tools.run_control.run_sources import RunObjects, RunSources, objects_of

_HEAD = """# Settings of the fedbus run {run}. fedbus run start --config FILE starts the same run again.
# To use this file on another bus, replace [objects] by [sources]. The run then starts from the artifacts' base model:
# [sources]
"""
# One of these examples follows the head.
_SOURCES_ON_SERVER = '# artifacts = "DIR"\n# data = "DIR"\n# held_out = "DIR"\n# partition = {partition}\n'
_SOURCES_AT_SITES = '# like = "schema.json"\n# code = "FILE.py"\n'
_SOURCES_FOR_VISITORS = '# artifacts = "DIR"\n'


def as_toml(started: RunStarted) -> str:
    """Return a run file that starts the same run again on the same bus."""
    if started.config.sites:
        example = _SOURCES_AT_SITES
    elif started.config.population.takes_places:
        example = _SOURCES_FOR_VISITORS
    else:
        example = _SOURCES_ON_SERVER.format(partition=json.dumps(started.partition or RunSources.partition))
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
    return "\n".join(_lines(content)) + "\n"


def _lines(content: Settings, table: str = "") -> Iterator[str]:
    """Yield the TOML of a table: its single values, and then the tables in it."""
    # TOML has no null. A missing setting means the same.
    plain = {name: value for name, value in content.items() if not isinstance(value, Mapping | None)}
    if table and plain:
        yield f"\n[{table}]"
    for name, value in plain.items():
        key = name if re.fullmatch(r"[\w-]+", name, re.ASCII) else _literal(name)
        yield f"{key} = {_literal(value)}"
    for name, value in content.items():
        if isinstance(value, Mapping):
            yield from _lines(value, f"{table}.{name}" if table else name)


def _literal(value: object) -> str:
    """Return a text, number, boolean or list as TOML, in ASCII."""
    # JSON is valid TOML, except that it escapes a character such as an emoji as two surrogates.
    text = json.dumps(value, ensure_ascii=False)
    return re.sub(r"[^ -~]", lambda found: _escaped(ord(found[0])), text)


def _escaped(code: int) -> str:
    return f"\\u{code:04x}" if code <= 0xFFFF else f"\\U{code:08x}"
