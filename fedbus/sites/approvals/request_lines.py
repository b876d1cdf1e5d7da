"""The parts of a request that every site has, also one in a browser: who asks, the protection, and the digest."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING

from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.views.contents import contents_of
from fedbus.data.wording import SHOWN_DIGEST, number_of, quoted

if TYPE_CHECKING:
    from fedbus.artifacts.code_manifest import AnyManifest


def run_content(start_id: str, started: RunStarted, dataset: RunDataset, choices: Mapping[str, object]) -> str:
    """Return all that the approval of a run covers, as JSON. ``choices`` are the site's own."""
    content = {
        "id": start_id,
        "run": started.model_dump(mode="json", exclude_defaults=True),
        "dataset": dataset.model_dump(mode="json", exclude_unset=True),
        "site": choices,
    }
    return json.dumps(content, indent=1, sort_keys=True)


def request_digest(name: str, coordinator: str, content: str) -> str:
    """Return the digest to which an approval is bound."""
    return hashlib.sha256(json.dumps([name, coordinator, content]).encode()).hexdigest()


def all_names(names: Iterable[object]) -> str:
    """Return every one of these names, in quotes."""
    return ", ".join(map(repr, names))


def asker_of(started: RunStarted) -> str:
    """Return who has started a run."""
    return started.by or "an unnamed person"


def asker_line(started: RunStarted, coordinator: str) -> str:
    """Say who asks. ``coordinator`` is the address."""
    return f"asked by: {asker_of(started)!r}, as the coordinator at {coordinator} states"


def model_in_words(started: RunStarted, manifest: AnyManifest) -> str:
    """Return the name, the size and the digest of a run's model."""
    size = number_of(manifest.trainable_count, "trained parameters")
    return f"{quoted(manifest.name)} with {size} (digest {started.artifacts.sha256[:SHOWN_DIGEST]})"


def mask_line(started: RunStarted, pins: Collection[str], *, has_options: bool = True) -> str:
    """Describe the secure aggregation. ``pins`` are the helpers whose keys the site knows."""
    helpers = contents_of(started).helpers
    if not helpers:
        return "secure aggregation: none; the coordinator sees what this site sends"
    unmasked = "scores" if started.config.learning.has_scores else "what it sends on joining"
    promise = (
        f"secure aggregation: the coordinator gets only the total of at least {terms_of(started.config).min_users} "
        f"sites' updates (helpers: {all_names(helpers)}); this does not cover {unmasked}"
    )
    if pins:
        return f"{promise}; the site checks the key of {all_names(pins)}"
    unless = "without --helper NAME:KEY, " if has_options else ""
    return f"{promise}; {unless}the site cannot rule out that the coordinator is the helper"


def noise_line(started: RunStarted) -> str:
    """Describe the noise that the helpers add."""
    noise = terms_of(started.config).noise if contents_of(started).helpers else 0
    if noise:
        return f"differential privacy: only the helpers promise to add noise to each total (multiplier {noise:.3g})"
    return "differential privacy: none"
