"""Check that new files for onnxruntime's training build compute the same logits and gradients as torch."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import numpy as np
import torch
from numpy.typing import NDArray
from torch.nn import Module

from fedbus.artifacts.errors import SelfCheckError
from fedbus.artifacts.manifest import TRAINABLE, ArtifactManifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.ort_training.building.graphs import NamedParameters
from fedbus.artifacts.ort_training.building.optimizer_graph import build_optimizer
from fedbus.artifacts.ort_training.engine import NativeTrainer

# Largest accepted relative differences. Summing float32 values in another order changes results by about 1e-6. A wrong
# graph or a swapped tensor changes them by far more.
GRADIENT_TOLERANCE = LOGIT_TOLERANCE = 1e-4
# Learning rate of the step that measures the gradient. Parameters change by rate * gradient, so a large rate makes the
# rounding error of the parameters negligible.
_PROBE_RATE = 1024.0
# Number of random examples in this step.
_BATCH_SIZE = 3
# Number of those examples whose logits are compared.
_PREDICTED = 2
# Standard deviation of the noise that is added to the parameters before the gradients are compared.
_PERTURBATION = np.float32(0.02)


def check_training_files(
    manifest: ArtifactManifest, paths: Mapping[str, Path], model: Module, named: NamedParameters, options: BuildOptions
) -> dict[str, float]:
    """Compare the files with the torch model. Return the largest differences as fields of `BuildInfo`.

    This checks the files of the whole model and, if they exist, those of the separate backbone and trained part. Raises
    SelfCheckError when a difference is too large.

    `paths` are the files by their role. `named` are the parameters of `model`, by their names in the manifest.
    """
    # Without the backbone's file, the trainer runs the graphs of the whole model.
    whole = {role: path for role, path in paths.items() if role != "prefix_model"}
    initial = np.fromfile(paths[TRAINABLE], "<f4").astype(np.float32)
    variants = (whole, paths) if manifest.prefix else (whole,)
    errors = [check_artifacts(NativeTrainer(manifest, files), model, named, initial, options) for files in variants]
    gradient_errors, logit_errors = zip(*errors, strict=True)
    return {"max_gradient_error": max(gradient_errors), "max_logit_error": max(logit_errors)}


def check_artifacts(
    trainer: NativeTrainer, model: Module, named: NamedParameters, initial: NDArray[np.float32], options: BuildOptions
) -> tuple[float, float]:
    """Compare the trainer's logits and gradients with those of the torch model.

    Return the largest differences: in the gradients at perturbed parameters, and in the logits at the initial ones.
    `initial` contains the initial parameters in the order of the manifest, float32 [trainable_count].

    The check replaces the trainer's optimizer, and changes the parameters of trainer and model. Raises
    SelfCheckError when a difference exceeds its tolerance, or when the trainer does not begin with the parameters
    `initial` in this order.
    """
    if not np.array_equal(trainer.parameters(), initial):
        raise SelfCheckError("the training session stores its parameters in another order than the manifest")
    spec = trainer.manifest.model
    generator = np.random.default_rng(options.seed)
    pixels = generator.standard_normal((_BATCH_SIZE, *spec.input_shape), dtype=np.float32)
    labels = generator.integers(0, len(spec.classes), _BATCH_SIZE)
    _load(trainer.manifest, named, initial)
    with torch.no_grad():
        expected = model(torch.from_numpy(pixels[:_PREDICTED])).numpy()
    logit_difference = np.abs(trainer.predict(pixels[:_PREDICTED]) - expected).max()
    logit_error = float(logit_difference / max(np.abs(expected).max(), 1e-9))

    # LoRA's B is initially zero, which makes the gradient of A zero. With perturbed parameters, both have a gradient.
    perturbed = initial + _PERTURBATION * generator.standard_normal(len(initial), dtype=np.float32)
    tensors = _load(trainer.manifest, named, perturbed)
    logits = model(torch.from_numpy(pixels))
    targets = torch.from_numpy(labels)
    loss = torch.nn.functional.cross_entropy(logits, targets, label_smoothing=options.label_smoothing)
    expected = torch.cat([part.reshape(-1) for part in torch.autograd.grad(loss, tensors)]).double().numpy()
    # The change that one step of plain SGD makes to the parameters shows the trainer's gradient.
    trainer.set_optimizer(build_optimizer("sgd", learning_rate=_PROBE_RATE))
    trainer.load_parameters(perturbed)
    trainer.train_step(pixels, labels)
    difference = (perturbed.astype(np.float64) - trainer.parameters()) / _PROBE_RATE - expected
    # Take the error of the worst tensor. Unlike Python's max, `np.max` keeps a NaN, which then fails the check.
    largest = float(np.max([np.linalg.norm(difference[tensor.span]) for tensor in trainer.manifest.trainable]))
    # Relative to the whole gradient, because that of some tensors is zero, such as the bias of attention's keys.
    gradient_error = largest / max(float(np.linalg.norm(expected)), 1e-9)
    if not (logit_error <= LOGIT_TOLERANCE and gradient_error <= GRADIENT_TOLERANCE):
        raise SelfCheckError(
            f"artifacts differ from torch: logits by {logit_error:.2g}, gradients by {gradient_error:.2g}",
            hint="this is a bug in the export; report it with the model's configuration",
        )
    return gradient_error, logit_error


def _load(
    manifest: ArtifactManifest, named: NamedParameters, parameters: NDArray[np.float32]
) -> list[torch.nn.Parameter]:
    """Copy the parameter buffer into the torch model, and return these parameters of it, in the same order."""
    with torch.no_grad():
        for tensor in manifest.trainable:
            named[tensor.name].copy_(torch.from_numpy(parameters[tensor.span].reshape(tensor.shape)))
    return [named[tensor.name] for tensor in manifest.trainable]
