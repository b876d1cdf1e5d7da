"""Check that new files for onnxruntime's training build compute the same logits and gradients as torch."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import numpy as np
import torch
from numpy.typing import NDArray

from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.building.training_graphs import (
    build_optimizer,
)
from fedbus.artifacts.engines.ort_training import NativeTrainer
from fedbus.artifacts.errors import SelfCheckError
from fedbus.artifacts.manifest import TRAINABLE, ArtifactManifest
from fedbus.artifacts.options import BuildOptions

# Largest accepted relative differences. Summing float32 values in another order changes results by about 1e-6. A wrong
# graph or a swapped tensor changes them by far more.
GRADIENT_TOLERANCE = LOGIT_TOLERANCE = 1e-4
# Learning rate of the step that measures the gradient. Parameters change by rate * gradient, so a large rate makes the
# rounding error of the parameters negligible.
_PROBE_RATE = 1024.0
# Number of random examples in this step.
_BATCH = 3


class Agreement(NamedTuple):
    """Relative differences between the artifacts and torch.

    `gradient` is the largest L2 norm of the difference in one tensor's gradient, relative to the norm of the whole
    gradient. It is not relative to the tensor's own gradient, which is zero for some tensors, such as the bias of an
    attention layer's keys. `logit` is the largest difference in a logit, relative to the largest logit.
    """

    gradient: float
    logit: float


def check_training_files(
    manifest: ArtifactManifest, paths: Mapping[str, Path], model: TrainableModel, options: BuildOptions
) -> Agreement:
    """Compare the results of the files with torch. Return the largest differences in gradients and logits.

    This checks the files of the whole model and, if they exist, those of the separate backbone and trained part. Raises
    SelfCheckError when a difference is too large.
    """
    whole = {role: path for role, path in paths.items() if role != "prefix_model"}
    initial = np.fromfile(paths[TRAINABLE], "<f4").astype(np.float32)
    trainers = (NativeTrainer(manifest, files) for files in ((whole, paths) if manifest.prefix else (whole,)))
    agreements = [check_artifacts(trainer, model, initial, options) for trainer in trainers]
    return Agreement(*map(max, zip(*agreements, strict=True)))


def check_artifacts(
    trainer: NativeTrainer, reference: TrainableModel, initial: NDArray[np.float32], options: BuildOptions
) -> Agreement:
    """Compare the trainer's logits and gradients with those of the torch model `reference`.

    Return the largest differences: in the logits at the initial parameters, and in the gradients at perturbed ones.
    `initial` contains the initial parameters in the order of the manifest, float32 [trainable_count].

    The check replaces the trainer's optimizer, and changes the parameters of trainer and reference. Raises
    SelfCheckError when a difference exceeds its tolerance, or when the trainer does not begin with the parameters
    `initial` in this order.
    """
    if not np.array_equal(trainer.parameters(), initial):
        raise SelfCheckError("the training session stores its parameters in another order than the manifest")
    model = trainer.manifest.model
    generator = np.random.default_rng(options.seed)
    pixels = generator.standard_normal((_BATCH, *model.input_shape), dtype=np.float32)
    labels = generator.integers(0, len(model.classes), _BATCH)
    _load(trainer.manifest, reference, initial)
    with torch.no_grad():
        expected = reference(torch.from_numpy(pixels[:2])).numpy()
    logit = float(np.abs(trainer.predict(pixels[:2]) - expected).max() / max(np.abs(expected).max(), 1e-9))

    # LoRA's B is initially zero, which makes the gradient of A zero. With perturbed parameters, both have a gradient.
    perturbed = initial + np.float32(0.02) * generator.standard_normal(len(initial), dtype=np.float32)
    tensors = _load(trainer.manifest, reference, perturbed)
    logits, targets = reference(torch.from_numpy(pixels)), torch.from_numpy(labels)
    loss = torch.nn.functional.cross_entropy(logits, targets, label_smoothing=options.label_smoothing)
    expected = torch.cat([part.reshape(-1) for part in torch.autograd.grad(loss, tensors)]).double().numpy()
    # The change that one step of plain SGD makes to the parameters shows the trainer's gradient.
    trainer.set_optimizer(build_optimizer("sgd", learning_rate=_PROBE_RATE))
    trainer.load_parameters(perturbed)
    trainer.train_step(pixels, labels)
    difference = (perturbed.astype(np.float64) - trainer.parameters()) / _PROBE_RATE - expected
    # Python's max would ignore a NaN.
    largest = float(np.max([np.linalg.norm(difference[tensor.span]) for tensor in trainer.manifest.trainable]))
    gradient = largest / max(float(np.linalg.norm(expected)), 1e-9)
    if not (logit <= LOGIT_TOLERANCE and gradient <= GRADIENT_TOLERANCE):
        raise SelfCheckError(
            f"artifacts differ from torch: logits by {logit:.2g}, gradients by {gradient:.2g}",
            hint="this is a bug in the export; report it with the model's configuration",
        )
    return Agreement(gradient=gradient, logit=logit)


def _load(
    manifest: ArtifactManifest, reference: TrainableModel, parameters: NDArray[np.float32]
) -> list[torch.nn.Parameter]:
    """Copy the parameter buffer into the torch model, and return these parameters of it, in the same order."""
    named = dict(reference.plain_parameters())
    with torch.no_grad():
        for tensor in manifest.trainable:
            named[tensor.name].copy_(torch.from_numpy(parameters[tensor.span].reshape(tensor.shape)))
    return [named[tensor.name] for tensor in manifest.trainable]
