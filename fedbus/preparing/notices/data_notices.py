"""Warn the person who starts a run if the run will change, leave out or share some of their data.

Such cases are unused rows, and extra files that their own training code opens. The sample that is bundled
with fedbus needs no such warnings.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress

from fedbus.agents.core.labels.image_size import small_images_warning
from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.bundled_files import DEFAULT_HELD_OUT_DATA, is_sample
from fedbus.artifacts.task_type_names import OWN_CODE
from fedbus.bus.errors import FedbusError
from fedbus.data.wording import listed
from fedbus.own_code.source import Source
from fedbus.preparing.checks.data_findings import without_copies
from fedbus.preparing.checks.unused_examples import unused_in
from fedbus.preparing.notices.code_notices import code_notices
from fedbus.requests.data_defaults import PartitionChoice
from fedbus.requests.manifest_cache import manifest_in
from fedbus.requests.sources import RunSources

_SHOWN_FILES = 3
"""Files that a sentence names, so that it stays short."""
_FILE_NAME = re.compile(r"""["']([\w./-]{1,200}\.\w{1,12})["']""")
"""Matches what looks like a file's name in quotes, in source code."""


class DataNotice(Notice):
    """A notice about a person's data, and not about the protection of a run."""


def data_notices(config: RunConfig, sources: RunSources) -> list[Notice]:
    """Return the notices about a run's own code and its data."""
    notices: list[Notice] = []
    if sources.code:
        notices += [DataNotice(line, is_warning=True) for line in _about_simulated_code(config, sources.code.source)]
    if sources.datasets:
        notices += _file_notices(config, sources)
    return notices


def _about_simulated_code(config: RunConfig, source: Source) -> list[str]:
    """Return the warnings about own code that a simulation runs."""
    lines = code_notices(config, source)
    if files := _further_files(source):
        lines.append(
            f"{source.name} names {listed(files, _SHOWN_FILES)}. Workers of a cluster do not get such files, and a "
            "sweep reuses its runs after they change. Pass settings as params, or choose a new --out."
        )
    # The kind is OWN_CODE only if the code brings its own model. A function `evaluate` suggests that this was meant.
    if config.kind != OWN_CODE and "evaluate" in source.functions:
        lines.append(f"{source.name} has no function initial, so it trains a model of fedbus.")
    return lines


def _further_files(source: Source) -> list[str]:
    """Return the existing files that the code names in quotes, and that are not part of it."""

    def exists(name: str) -> bool:
        return os.path.isfile(name) or os.path.isfile(source.folder / name)

    text = b"\n".join(source.files.values()).decode(errors="replace")
    names = set(_FILE_NAME.findall(text)) - source.files.keys()
    return sorted(filter(exists, names))


def _file_notices(config: RunConfig, sources: RunSources) -> list[Notice]:
    """Return the notices of a run with these files.

    Return none if the files are unusable, because starting the run then reports the error.
    """
    with suppress(FedbusError, OSError):
        if is_sample(sources.users):
            return []
        chosen = PartitionChoice(config.users, config.images_per_user, sources.partition)
        lines = [_skipped_in(sources), unused_in(sources.users, chosen, config.seed)]
        if config.labelling.provider == "openai":
            lines.append(small_images_warning(manifest_in(sources.users).image))
        if sources.evaluated_on.resolve() == DEFAULT_HELD_OUT_DATA.resolve():
            lines.append("The models are evaluated on the bundled sample; `sources.held_out` names your own.")
        return [DataNotice(line, is_warning=True) for line in lines if line]
    return []


def _skipped_in(sources: RunSources) -> str:
    """Return a sentence on the rows and files that gave no example, or an empty text if there are none."""
    folders = dict.fromkeys(folder for folder in (sources.users, sources.evaluated_on) if folder.is_dir())
    skipped = [entry for folder in folders for entry in without_copies(manifest_in(folder)).skipped]
    if not skipped or sources.are_skipped_listed:
        return ""
    users = manifest_in(sources.users)
    things = "rows or files" if users.image is None else "images"
    return (
        f"Preparing {users.name} skipped {len(skipped):,} of its {things}, such as "
        f"{skipped[0].source} ({skipped[0].reason})."
    )
