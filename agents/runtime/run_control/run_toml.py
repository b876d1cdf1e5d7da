"""Write the settings of a run as a run file."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.setting_list import (
    Settings,
    file_names,
)
from fedbus.agents.runtime.run_control.run_file import objects_of
from fedbus.agents.runtime.run_control.run_sources import RunObjects, RunSources

_HEAD = """# Settings of the fedbus run {run}. fedbus run start --config FILE starts the same run again.
# To use this file on another bus, replace [objects] by [sources]. The run then starts from the artifacts' base model:
# [sources]
# artifacts = "DIR"
# data = "DIR"
# held_out = "DIR"
# partition = {partition}

"""


def as_toml(started: RunStarted) -> str:
    """Return a run file that starts the same run again on the same bus."""
    head = _HEAD.format(run=started.run, partition=json.dumps(started.partition or RunSources.partition))
    if started.config.sites:
        head = head.partition("# artifacts =")[0] + '# like = "schema.json"\n# code = "FILE.py"\n\n'
    elif started.config.visitors:
        head = head.partition("# data =")[0] + "\n"
    return head + settings_toml(
        started.config, objects_of(started).model_copy(update={"forked_from": started.forked_from})
    )


def settings_toml(config: RunConfig, sources: RunObjects | RunSources | None = None) -> str:
    """Return a run file with these settings. Without ``sources`` the run uses the bundled sample and model."""
    content = file_names(config.model_dump(mode="json"))
    if config.sites:
        del content["users"], content["examples_per_user"]
    elif config.visitors:
        del content["users"]
    if isinstance(sources, RunObjects):
        content["objects"] = sources.model_dump()
    elif sources is not None and sources != RunSources():
        folders = {"artifacts": str(sources.artifacts), "data": str(sources.users)}
        content["sources"] = {**folders, "partition": sources.partition}
    return "\n".join(_lines(content)) + "\n"


def _lines(content: Settings, table: str = "") -> Iterator[str]:
    # TOML has no null. A missing setting means the same.
    plain = {name: value for name, value in content.items() if not isinstance(value, Mapping) and value is not None}
    if table and plain:
        yield f"\n[{table}]"
    for name, value in plain.items():
        # JSON strings, numbers, booleans and lists are valid TOML.
        key = name if re.fullmatch(r"[\w-]+", name, re.ASCII) else json.dumps(name)
        yield f"{key} = {json.dumps(value, ensure_ascii=True)}"
    for name, value in content.items():
        if isinstance(value, Mapping):
            yield from _lines(value, f"{table}.{name}" if table else name)
