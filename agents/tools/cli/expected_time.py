"""Estimate how long the first round of a run takes whose model has frozen layers, before it starts."""

from __future__ import annotations

import time

import numpy as np

from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.run_config import RunConfig, noun_for_examples
from fedbus.agents.core.views.pace import about
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.agents.runtime.machine import available_cores
from fedbus.agents.runtime.run_control.run_setup import ReadSources, RunSources
from fedbus.agents.tools.system.client_mix import ClientMix
from fedbus.artifacts.manifest import artifact_paths

SAMPLE = 16
"""Held-out examples whose predictions show how many examples will be trained on."""
BROWSER_FACTOR = 4.0
"""How much longer a browser takes for frozen layers than a native client on the same cores."""
SHORTEST_S = 60.0
"""Shorter rounds need no estimate."""


def expected_first_round(
    config: RunConfig, sources: RunSources, read: ReadSources, mix: ClientMix, labelled: float
) -> str:
    """Return a sentence about the time for the first round, or an empty text if it is short or unknown.

    Later rounds find the results of the frozen layers, which take nearly all of the time. ``labelled`` is the share
    of the users' examples that will get a label. Only these get copies.
    """
    manifest, steps = read.manifest, config.steps
    if "prefix" not in manifest.files or mix == ClientMix():
        return ""
    paths, task_type = artifact_paths(manifest, sources.artifacts), open_task_type(manifest.kind, manifest.model)
    engine = open_remembering(manifest, paths, choice=choose(offered=manifest.offered))
    examples, labels = read.held_out.examples[:SAMPLE], read.held_out.labels[:SAMPLE]
    inputs = task_type.inputs(examples)
    # Random values, whose result is not stored yet.
    noise = np.random.default_rng().standard_normal((2, *inputs.shape[1:]), dtype=np.float32)
    engine.features(noise[:1])
    began = time.monotonic()
    engine.features(noise[1:])
    each_s = time.monotonic() - began
    engine.begin(np.fromfile(paths["trainable"], "<f4").astype(np.float32), None)
    wrong = float((task_type.predictions(engine.predict(engine.features(inputs))) != labels).mean())
    count = sum(map(len, read.owned)) * config.fraction
    passes = count * (1 + labelled * wrong * steps.augmentations * (steps.select == "mismatched"))
    cores = min(available_cores(), mix.native + available_cores() * mix.browser)
    each_s *= BROWSER_FACTOR if mix.browser else 1
    seconds = passes * each_s / cores
    if seconds < SHORTEST_S:
        return ""
    things = noun_for_examples(config.kind)
    copies = f", and for {steps.augmentations} copies of those that it predicts wrong" if steps.augmentations else ""
    later = "later rounds find the results"
    if mix.browser and mix.native:
        later = "later rounds repeat much of this, because browser and native clients share no results"
    return (
        f"the first round takes {about(seconds)}, because a core needs {each_s:.1f} s for each of {count:.0f} "
        f"{things}{copies}; {later}"
    )
