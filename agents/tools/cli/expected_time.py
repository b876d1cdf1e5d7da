"""Estimate how long a run takes whose model has frozen layers, before it starts."""

from __future__ import annotations

import timeit

import numpy as np

from fedbus.agents.core.schemas.run_config import RunConfig, noun_for_examples
from fedbus.agents.core.views.pace import about
from fedbus.agents.runtime.engines import open_engine
from fedbus.agents.runtime.machine import available_cores
from fedbus.agents.runtime.run_control.run_sources import RunSources
from fedbus.agents.tools.system.client_mix import ClientMix
from fedbus.artifacts.manifest import VIT_PREFIX, artifact_paths, load_manifest
from fedbus.data.dataset import HELD_OUT, load_dataset

# These are rough values from the main job.
WRONG_SHARE = 0.25
"""Share of the examples that get copies."""
BROWSER_FACTOR, KERNELS_FACTOR = 4.0, 0.9
"""How much longer a browser takes for frozen layers than a native client: in general, and for a ViT."""
LABEL_S, TASK_S = 0.13, 0.1
"""Seconds in which a core labels an image with ResNet-50, and seconds of a task whose features are known."""
SHORTEST_S = 60.0
"""Shorter runs need no estimate."""


def expected_time(config: RunConfig, sources: RunSources, mix: ClientMix, *, labels_held_out: bool) -> str:
    """Return a sentence about the time of the run and of its steps, or an empty text if it is short or unknown.

    Args:
        labels_held_out: whether the held-out examples beside the users' dataset still need their labels.
    """
    manifest, steps, cores = load_manifest(sources.artifacts, verify=False), config.steps, available_cores()
    if "prefix" not in manifest.files or mix == ClientMix():
        return ""
    engine = open_engine(manifest, artifact_paths(manifest, sources.artifacts))
    example = np.ones((1, *manifest.model.input_shape), np.float32)
    native_s = min(timeit.repeat(lambda: engine.features(example), number=1, repeat=3))
    each_s = native_s * ((KERNELS_FACTOR if VIT_PREFIX in manifest.files else BROWSER_FACTOR) if mix.browser else 1)
    count = min(config.users * config.images_per_user, len(load_dataset(sources.users, verify=False)))
    copies = WRONG_SHARE * steps.augmentations / (2 if config.training.corrections == "fast" else 1)
    first_s = count * config.fraction * (1 + copies) * each_s / min(cores, mix.native + cores * mix.browser)
    held_out = len(load_dataset(sources.users.parent / HELD_OUT, verify=False)) if labels_held_out else 0
    # The evaluator measures the base model during the labelling.
    labels_s = ((count + held_out) * LABEL_S + held_out * native_s) / cores * (config.labelling.provider == "model")
    later_s = (config.rounds - 1) * config.selected_users * TASK_S
    if labels_s + first_s < SHORTEST_S:
        return ""
    parts = {"labelling": labels_s, "round 1": first_s, "the other rounds": later_s}
    times = ", ".join(f"{name} {about(seconds).removeprefix('about ')}" for name, seconds in parts.items() if seconds)
    waiting = ", and the time of the API that labels" if config.labelling.provider == "openai" else ""
    later = "later rounds reuse the results"
    if mix.browser and mix.native:
        later = "later rounds may take as long, because browser and native clients share no results"
    return (
        f"the run takes {about(sum(parts.values()))}{waiting}: {times}. Round 1 runs the frozen layers for all "
        f"{noun_for_examples(config.kind)}; {later}"
    )
