"""Describe the engines, the optimizer and the packages of a build for its manifest."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from importlib.metadata import PackageNotFoundError, version
from typing import Any

from fedbus.artifacts.graph_names import LEARNING_RATE_INITIALIZER
from fedbus.artifacts.manifest import (
    ENCODER_PREFIX,
    ORT_TRAINING,
    STEP,
    STEP_ENCODER,
    STEP_HALF,
    STEP_VIT,
    VIT_PREFIX,
    OptimizerFacts,
    training_roles,
)
from fedbus.artifacts.options import BuildOptions

_ONNX_PACKAGES = ("onnx", "onnxruntime", "onnxruntime-training-cpu")


def engine_roles(files: Mapping[str, Any]) -> dict[str, tuple[str, ...]]:
    """Return the roles of the files that each engine opens. Engines with a missing file are left out."""
    step = tuple(role for role in ("prefix", "predict", "step", "weights") if role in files)
    # `prefix_model` is the backbone for `ort-training`, whereas `prefix` is the one for `step`.
    training = training_roles(split="prefix_model" in files)
    engines = {}
    if files.keys() >= set(training):
        engines[ORT_TRAINING] = training
    if step:
        engines[STEP] = step
    if "half_step" in files:
        engines[STEP_HALF] = tuple(f"half_{role}" if f"half_{role}" in files else role for role in step)
    for engine, prefix in {STEP_VIT: VIT_PREFIX, STEP_ENCODER: ENCODER_PREFIX}.items():
        if prefix in files:
            engines[engine] = (prefix, *(role for role in step if role != "prefix"))
    return engines


def optimizer_facts(options: BuildOptions) -> OptimizerFacts:
    """Return the optimizer that the options ask for."""
    return OptimizerFacts(
        kind=options.optimizer,
        stateless=options.optimizer == "sgd",
        learning_rate=options.learning_rate,
        learning_rate_initializer=LEARNING_RATE_INITIALIZER,
        weight_decay=options.weight_decay,
        clip_norm=options.clip_norm,
        proximal=options.proximal,
    )


def package_versions(used: Iterable[str]) -> dict[str, str]:
    """Return the versions of these packages and of ONNX's, because they affect the result of a build."""
    versions = {}
    for name in (*used, *_ONNX_PACKAGES):
        # Only one of the two onnxruntime packages is installed.
        with suppress(PackageNotFoundError):
            versions[name] = version(name)
    return versions
