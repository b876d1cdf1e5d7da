"""Estimate how long a run takes whose model has frozen layers, so that ``fedbus demo`` can say so before it starts.

The frozen layers (the *prefix*) take most of the time, and clients cache their outputs, the *features*. So round 1 is
slow, and later rounds are fast. The estimate times one example on this machine, and scales that up.
"""

from __future__ import annotations

import timeit

import numpy as np

from fedbus.agents.core.schemas.corrections import SHORTCUTS
from fedbus.agents.core.schemas.run_config import RunConfig, noun_for_examples
from fedbus.agents.core.views.pace import about
from fedbus.agents.runtime.engines import open_engine
from fedbus.agents.runtime.machine import available_cores
from fedbus.agents.runtime.run_control.run_sources import RunSources
from fedbus.agents.tools.system.client_mix import ClientMix
from fedbus.artifacts.manifest import VIT_PREFIX, artifact_paths, load_manifest
from fedbus.data.dataset import HELD_OUT, load_dataset

# These are rough values from fine-tuning a ViT on photos.
WRONG_SHARE = 0.25
"""Share of the examples that the model gets wrong. Only these get augmented copies."""
LABELLED_SHARE = 0.6
"""Share of the photos to which an image classifier gives a label."""
BROWSER_FACTOR = 4.0
"""The time of a browser for frozen layers, as a multiple of a native client's."""
KERNELS_FACTOR = 0.8
"""Replaces ``BROWSER_FACTOR`` for a ViT, for which fedbus has its own WebAssembly kernels."""
LABEL_S = 0.1
"""Seconds in which a core labels an image with ConvNeXt-tiny or ResNet-50."""
TASK_S = 0.03
"""Seconds of a task whose features are cached."""
SHORTEST_S = 60.0
"""Shorter runs need no estimate."""


def expected_time(config: RunConfig, sources: RunSources, mix: ClientMix, *, labels_held_out: bool) -> str:
    """Return a sentence about the time of the run and of its steps, or an empty text if it is short or unknown.

    Args:
        mix: the numbers of browser and native clients that the demo starts on this machine.
        labels_held_out: whether the held-out examples beside the users' dataset still need their labels.
    """
    manifest = load_manifest(sources.artifacts, verify=False)
    steps = config.steps
    cores = available_cores()
    has_no_clients = mix == ClientMix()
    if "prefix" not in manifest.files or has_no_clients:
        return ""
    engine = open_engine(manifest, artifact_paths(manifest, sources.artifacts))
    example = np.ones((1, *manifest.model.input_shape), np.float32)
    native_s = min(timeit.repeat(lambda: engine.features(example), number=1, repeat=2))
    example_s = native_s
    if mix.browser:
        example_s *= KERNELS_FACTOR if VIT_PREFIX in manifest.files else BROWSER_FACTOR

    count = min(config.users * config.images_per_user, len(load_dataset(sources.users, verify=False)))
    originals = LABELLED_SHARE if config.skips_unlabelled else 1
    # Clients may skip patches of each augmented copy, which saves time in proportion.
    copies = originals * WRONG_SHARE * steps.augmentations / SHORTCUTS[config.training.corrections].thinning
    # A native client uses one core, and a browser can use all.
    busy_cores = min(cores, mix.native + cores * mix.browser)
    # In round 1, the examples of the selected users and their copies all pass through the frozen layers.
    first_s = count * config.fraction * (originals + copies) * example_s / busy_cores

    held_out = len(load_dataset(sources.users.parent / HELD_OUT, verify=False)) if labels_held_out else 0
    labels_s = 0.0
    if config.labelling.provider == "model":
        # A local model labels all examples. Meanwhile, the evaluator runs the base model on the held-out ones.
        labels_s = ((count + held_out) * LABEL_S + held_out * native_s) / cores
    later_s = (config.rounds - 1) * config.selected_users * TASK_S
    if labels_s + first_s < SHORTEST_S:
        return ""
    return _sentence({"labelling": labels_s, "round 1": first_s, "the other rounds": later_s}, config, mix)


def _sentence(parts: dict[str, float], config: RunConfig, mix: ClientMix) -> str:
    """Describe the total time, and the seconds of each part of the run."""
    times = ", ".join(f"{name} {about(seconds).removeprefix('about ')}" for name, seconds in parts.items() if seconds)
    waiting = ", and the time of the API that labels" if config.labelling.provider == "openai" else ""
    later = "later rounds reuse the results"
    if mix.browser and mix.native:
        later = "later rounds may take as long, because browser and native clients share no results"
    return (
        f"the run takes {about(sum(parts.values()))}{waiting}: {times}. Round 1 runs the frozen layers for all "
        f"{noun_for_examples(config.kind)}; {later}"
    )
