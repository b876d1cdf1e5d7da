"""Estimate how long a run takes whose model has frozen layers, so that ``fedbus demo`` can say so before it starts.

Every cost is a multiple of a time that ``measure_pace`` takes on this machine: a native *pass* of the frozen layers,
or a reference *product*. Passes cannot be the only unit. The labeller's time does not depend on the trained model, and
a browser lacks the instructions that make passes fast on some processors.
"""

from __future__ import annotations

import time
import timeit
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.schemas.corrections import SHORTCUTS
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.engines import open_engine
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.engines.runtimes import machine_runtime
from fedbus.artifacts.manifest import (
    ENCODER_KEY,
    ENCODER_PREFIX,
    VIT_PREFIX,
    ArtifactManifest,
    artifact_paths,
    load_manifest,
)
from fedbus.data.dataset import load_dataset
from fedbus.data.true_classes import classes_of_folders
from fedbus.requests.sources import RunSources
from fedbus.system.client_mix import ClientMix

PRODUCT_SIDE = 512
"""Rows and columns of the two matrices of the reference product."""

LABELLED_SHARE = 0.8
"""Share of the photos about which a labeller is sure."""
WRONG_SHARE = 0.12
"""Share of the labelled examples that the model gets wrong in some round. Only these get augmented copies."""
BROWSER_PASSES = 3.0
"""A browser runs frozen layers with onnxruntime-web."""
KERNELS_SPEEDUP = 18.0
"""How many times as fast as the reference product fedbus's WebAssembly kernels for a ViT multiply."""
CLASSIFIER_PRODUCTS = 3.3
"""An image classifier such as ConvNeXt-tiny labels a photo."""
SIGLIP_PRODUCTS = 9.0
"""SigLIP labels a photo with onnxruntime."""
SIGLIP_PRODUCTS_IN_OPENVINO = 4.5
CLASS_TEXT_PRODUCTS = 4.0
"""SigLIP reads the name of a class."""
TASK_PRODUCTS = 1.0
"""A client carries out a task whose features are cached, and the server takes its update."""
START_AND_REPORT_PRODUCTS = 450.0
"""The processes start and load their models, and the demo writes its files."""
SHORTEST_S = 60.0
"""Runs that label and train in less time need no estimate."""
_START_AND_REPORT = "start and report"


class Pace(NamedTuple):
    """The speed of a machine.

    Attributes:
        pass_s: seconds in which a core runs a model's frozen layers on one example, with the native engine.
        product_s: seconds in which a core computes the reference product.
        has_openvino: whether large encoders run in OpenVINO, with instructions that the reference product lacks.
    """

    cores: int
    pass_s: float
    product_s: float
    has_openvino: bool = False


class Workload(NamedTuple):
    """What a run has to compute.

    Attributes:
        examples: the number of examples of all users.
        held_out: the number of examples on which models are scored.
        labels_held_out: whether the labeller gets these too.
        kernel_multiplications: those of one pass, or 0 if browsers have no kernels for the model.
        is_one_pass: whether the labeller leaves the model's features in the cache of native processes.
    """

    examples: int
    held_out: int
    labels_held_out: bool
    classes: int
    kernel_multiplications: int
    is_one_pass: bool = False


def expected_time(
    config: RunConfig, sources: RunSources, mix: ClientMix, *, labels_held_out: bool, is_one_pass: bool
) -> dict[str, float]:
    """Return the seconds of each step of the run by its name, or nothing if the time is short or unknown.

    Args:
        mix: the numbers of browser and native clients that the demo starts on this machine.
        labels_held_out: whether the held-out examples still have to go to the labeller.
        is_one_pass: see ``Workload``.
    """
    manifest = load_manifest(sources.artifacts, verify=False)
    has_no_clients = mix == ClientMix()
    if "prefix" not in manifest.files or has_no_clients:
        return {}
    if not sources.evaluated_on.exists():
        # The demo goes on to refuse this, with advice.
        return {}
    held_out = load_dataset(sources.evaluated_on, verify=False).manifest
    with_true_class = classes_of_folders(held_out).labels if labels_held_out else {}
    work = Workload(
        examples=min(config.users * config.images_per_user, len(load_dataset(sources.users, verify=False))),
        held_out=len(with_true_class or held_out.entries),
        labels_held_out=labels_held_out,
        classes=len(manifest.model.classes),
        kernel_multiplications=_kernel_multiplications(manifest),
        is_one_pass=is_one_pass,
    )
    # Opening the model only for the estimate would take a second.
    has_passes = not is_one_pass or _client_passes(config, work, mix)
    pace = measure_pace(manifest, sources.artifacts) if has_passes else pace_without_passes()
    parts = seconds_of_steps(config, work, mix, pace)
    is_short = sum(parts.values()) - parts[_START_AND_REPORT] < SHORTEST_S
    return {} if is_short else parts


def seconds_of_steps(config: RunConfig, work: Workload, mix: ClientMix, pace: Pace) -> dict[str, float]:
    """Return the expected seconds of each step of a run, by the step's name."""
    all_passes_s = _client_passes(config, work, mix) * _client_pass_s(work, mix, pace)
    tasks_s = config.selected_users * TASK_PRODUCTS * pace.product_s
    first_share = config.selected_users / config.users
    # Users whom round 1 leaves out have their passes later.
    later_share = min(1 - first_share, first_share * (config.rounds - 1))
    scored = 0 if work.is_one_pass else work.held_out
    return {
        "labelling": _label_products(config, work, pace) * pace.product_s / pace.cores,
        "scoring": scored * pace.pass_s / pace.cores,
        "round 1": first_share * all_passes_s + tasks_s,
        "the other rounds": later_share * all_passes_s + (config.rounds - 1) * tasks_s,
        _START_AND_REPORT: START_AND_REPORT_PRODUCTS * pace.product_s,
    }


def _label_products(config: RunConfig, work: Workload, pace: Pace) -> float:
    if config.labelling.provider != "model":
        return 0.0
    photos = work.examples + (work.held_out if work.labels_held_out else 0)
    if "siglip" in config.labelling.model.lower():
        of_photo = SIGLIP_PRODUCTS_IN_OPENVINO if pace.has_openvino else SIGLIP_PRODUCTS
        return photos * of_photo + work.classes * CLASS_TEXT_PRODUCTS
    return photos * CLASSIFIER_PRODUCTS


def _client_passes(config: RunConfig, work: Workload, mix: ClientMix) -> float:
    """Return the number of passes for the examples of all users, and for their copies."""
    labelled = work.examples * (LABELLED_SHARE if config.labelling.provider == "model" else 1)
    originals = labelled if config.skips_unlabelled else work.examples
    if work.is_one_pass and not mix.browser:
        originals = 0
    copies = labelled * WRONG_SHARE * config.steps.augmentations
    # Clients may skip patches of each copy, which saves time in proportion.
    return originals + copies / SHORTCUTS[config.training.corrections].thinning


def _client_pass_s(work: Workload, mix: ClientMix, pace: Pace) -> float:
    """Return the seconds that a pass adds to a round. A native client uses one core, and a browser can use all."""
    if not mix.browser:
        return pace.pass_s / min(pace.cores, mix.native)
    if not work.kernel_multiplications:
        return BROWSER_PASSES * pace.pass_s / pace.cores
    products = work.kernel_multiplications / PRODUCT_SIDE**3 / KERNELS_SPEEDUP
    return products * pace.product_s / pace.cores


def _kernel_multiplications(manifest: ArtifactManifest) -> int:
    config = manifest.base.get(ENCODER_KEY) or manifest.base.get("config")
    patch_side = config.get("patch_size") if isinstance(config, dict) else None
    if manifest.files.keys().isdisjoint((VIT_PREFIX, ENCODER_PREFIX)) or not isinstance(patch_side, int):
        return 0
    _, height, width = manifest.model.input_shape
    patches = height * width // patch_side**2
    # A ViT multiplies by nearly each of its weights once for each patch.
    return patches * manifest.model.parameters_total


def pace_without_passes() -> Pace:
    """Return the speed of this machine while all its cores compute, with 0 for the time of a pass."""
    cores = available_cores()
    with ThreadPoolExecutor(cores) as pool:
        product_s = fmean(pool.map(_seconds_of, [_product] * cores))
    return Pace(cores, 0.0, product_s, has_openvino=machine_runtime() is not None)


def measure_pace(manifest: ArtifactManifest, folder: Path) -> Pace:
    """Return the speed of this machine while all its cores compute, for the artifacts in a folder."""
    pace = pace_without_passes()
    # Cores may share their arithmetic units or their power. A pass on each would need a copy of the model for each.
    crowding = max(1.0, pace.product_s / _seconds_of(_product))
    engine = open_engine(manifest, artifact_paths(manifest, folder))
    example = np.ones((1, *manifest.model.input_shape), np.float32)
    pass_s = _seconds_of(lambda: engine.features(example))
    return pace._replace(pass_s=pass_s * crowding)


def _product() -> object:
    matrix = np.ones((PRODUCT_SIDE, PRODUCT_SIDE), np.float32)
    # Unlike BLAS, einsum has one thread and 128-bit vectors on every processor, as WebAssembly does.
    return np.einsum("ik,jk", matrix, matrix)


def _seconds_of(work: Callable[[], object]) -> float:
    # Processor time leaves out programs that happen to run beside this one.
    return min(timeit.repeat(work, timer=time.thread_time, number=1, repeat=2))
