"""Choose a model, and the users' examples, for settings that name only a dataset."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import lru_cache
from pathlib import Path
from typing import Any

from fedbus.agents.core.rounds.settings import check_methods
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.run_control.data_checks import check_form
from fedbus.agents.runtime.run_control.data_defaults import (
    DEFAULT_EXAMPLES,
    DEFAULT_USERS,
    artifacts_for,
    partition_for,
)
from fedbus.agents.runtime.run_control.run_file import RunFile, config_names, read_toml, run_of
from fedbus.agents.runtime.run_control.run_setup import RunSources
from fedbus.artifacts.manifest import load_manifest
from fedbus.data.dataset import MANIFEST_NAME, DatasetManifest, read_manifest


class DataModels:
    """Chooses a model for each dataset once, as ``--data`` does without ``--artifacts``.

    Args:
        report: called with lines about the choice, also before a model is built.
    """

    def __init__(self, report: Callable[[str], object] = lambda _: None) -> None:
        self._report = report
        self._artifacts: dict[Path, Path] = {}
        self._said: set[str] = set()

    def complete(self, settings: Mapping[str, Any], folder: Path) -> Mapping[str, Any]:
        """Return the settings of a run with a model that fits its data.

        Missing numbers of users and examples are chosen too, unless the defaults of run files work.

        Args:
            folder: start of relative paths.

        Raises:
            FedbusError: the dataset is damaged, or no model can be built for it.
        """
        sources = settings.get("sources")
        if not isinstance(sources, Mapping) or "artifacts" in sources:
            return settings
        named = sources.get("data")
        data = folder / named if isinstance(named, str | Path) else None
        if data is None or not (data / MANIFEST_NAME).is_file():
            return settings
        if data not in self._artifacts:
            self._artifacts[data] = artifacts_for(data, report=self._say)
        artifacts, dataset = self._artifacts[data], manifest_in(data)
        # Paths in the settings start at the folder, unless they are absolute.
        chosen = {**settings, "sources": {**sources, "artifacts": artifacts.absolute()}}
        users, examples = (_number(settings.get(name)) for name in ("users", "images_per_user"))
        needed = (users or DEFAULT_USERS) * (examples or DEFAULT_EXAMPLES)
        if artifacts == DEFAULT_ARTIFACTS and needed <= len(dataset.images):
            return chosen
        fitting = partition_for(dataset, users=users, examples=examples, partition=sources.get("partition"))
        missing = {
            f"users = {fitting.users}": users,
            f"examples_per_user = {fitting.examples}": examples,
            f'sources.partition = "{fitting.partition}"': sources.get("partition"),
        }
        if texts := [text for text, given in missing.items() if given is None]:
            self._say(f"{data} has {number_of(len(dataset.images), 'examples')}. Chosen: {', '.join(texts)}")
        chosen["sources"]["partition"] = fitting.partition
        return {"users": fitting.users, "images_per_user": fitting.examples, **chosen}

    def _say(self, line: str) -> None:
        if line not in self._said:
            self._said.add(line)
            self._report(line)


def read_run_with_model(path: Path, report: Callable[[str], object] = lambda _: None) -> RunFile:
    """Read a run file, and choose a model if it names only a dataset.

    Args:
        report: called with lines about the choice, also before a model is built.

    Raises:
        FedbusError: the same as for ``read_toml``, ``run_of`` and ``DataModels.complete``.
    """
    settings = DataModels(report).complete(config_names(read_toml(path)), path.parent)
    return run_of(settings, path.parent, str(path))


def check_model(config: RunConfig, sources: RunSources) -> None:
    """Check that a run's methods and data fit its model, as far as the manifests show it.

    Raises:
        SettingsConflictError: a method does not work with the model.
        DataMismatchError: the data have another form or other classes.
    """
    manifest = load_manifest(sources.artifacts, verify=False)
    check_methods(config, manifest)
    for folder in (sources.users, sources.evaluated_on):
        dataset = manifest_in(folder)
        check_form(str(folder), str(dataset.form), dataset.classes, manifest)


def manifest_in(folder: Path) -> DatasetManifest:
    """Return the manifest of a dataset. It is read again if the file has changed."""
    path = folder / MANIFEST_NAME
    changed = path.stat()
    return _manifest(path, changed.st_mtime_ns, changed.st_size)


@lru_cache(maxsize=16)
def _manifest(path: Path, changed_ns: int, size: int) -> DatasetManifest:
    return read_manifest(path)


def with_setting_names(text: str) -> str:
    """Return a message in which numbers of users and examples are named as in files, and not as options."""
    return text.replace("--examples ", "examples_per_user = ").replace("--users ", "users = ")


def _number(value: Any) -> int | None:
    """Return a positive whole number. Other values are refused later, with the other settings."""
    return value if type(value) is int and value > 0 else None
