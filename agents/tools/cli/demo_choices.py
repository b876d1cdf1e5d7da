"""Choose the settings in which ``fedbus demo`` differs from the defaults of other commands."""

from __future__ import annotations

from pathlib import Path

from fedbus.agents.core.schemas.setting_list import Settings, flat, nested, tables_merged
from fedbus.agents.core.strategies.fedavg import Anchored
from fedbus.agents.core.strategies.whitened import Whitened
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, artifacts_folder, is_sample
from fedbus.agents.runtime.run_control.run_setup import RunSources
from fedbus.agents.tools.cli.console import console
from fedbus.artifacts.manifest import VIT_PREFIX, load_manifest

ENCODING = "topk:0.04"
"""Encoding for a head with the classes of ImageNet, of which a user changes few. docs/examples/vit.md measures it."""


def demo_strategy(users: Path, artifacts: Path) -> str | None:
    """Return a strategy with which this model forgets less than with the default one, or None.

    Args:
        users: the folder with the users' data.
    """
    if is_sample(users) and artifacts.resolve() == DEFAULT_ARTIFACTS.resolve():
        return Anchored.NAME
    manifest = load_manifest(artifacts, verify=False)
    fits = not manifest.new_classes and Whitened().fits([tensor.shape for tensor in manifest.trainable])
    return Whitened.NAME if fits else None


def with_demo_choices(settings: Settings) -> Settings:
    """Return the settings with the demo's choices for those that they lack, and print each choice."""
    sources, given, chosen = settings.get("sources", {}), dict(flat(settings)), dict[str, object]()
    artifacts = artifacts_folder(sources.get("artifacts", RunSources.artifacts))

    def choose(path: str, value: object, reason: str) -> None:
        if path not in given:
            chosen[path] = value
            console.print(f"the demo uses {reason}", soft_wrap=True)

    strategy = demo_strategy(sources.get("data", RunSources.users), artifacts)
    if strategy == Whitened.NAME and "protection" in settings:
        # A protected run has no single updates, which this strategy needs.
        strategy = Anchored.NAME
    if strategy:
        choose("strategy", strategy, f"--strategy {strategy}, which forgets less than fedavg")
    if strategy == Whitened.NAME == given.get("strategy", strategy):
        manifest = load_manifest(artifacts, verify=False)
        # A row that is cut leaves the directions of the user's features, and whitening magnifies that error.
        encoding = f"{ENCODING}/{manifest.trainable[0].shape[1]}"
        choose("training.encoding", encoding, f"--encoding {encoding}, which sends only the classes that change most")
        has_copies = given.get("training.augmentations") != 0 and given.get("training.select") != "all"
        if has_copies and VIT_PREFIX in manifest.files:
            choose("training.corrections", "fast", "--corrections fast, which skips half the patches of each copy")
    return tables_merged(settings, nested(chosen))
