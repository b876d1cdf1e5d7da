"""Name the inputs, outputs and parameters of the ONNX graphs in artifacts and in exported models.

Artifacts have three graphs. The backbone computes the frozen layers, the prediction computes the trained ones, and the
step takes one optimizer step. onnxruntime's training build has graphs of its own.

``browser_client/src/training/step_engine.ts`` uses the same names for the backbone, the prediction and the step.
"""

from __future__ import annotations

import re

INPUTS = "inputs"
"""Input of the frozen backbone: the model's inputs, float32 [n, ...]."""
FEATURES = "features"
"""Input of the trained part, float32 [n, ...]: the backbone's activations, or else the model's inputs."""
TARGETS = "targets"
"""Target probabilities, float32 in the shape of the outputs. A row's sum is its weight in the mean cross-entropy."""
PARAMETERS = "parameters"
"""The trained parameters in one buffer, float32 [trainable_count]."""
STATE = "state"
"""State of the optimizer, float32 [rows, trainable_count]. It is zero before the first step."""
ANCHOR = "anchor"
"""The parameters before a user's first step in a round. FedProx's proximal term pulls towards them."""
RATE = "learning_rate"
STEP = "step"
"""Number of the step since the optimizer was reset, as float32. The first step is 1."""
LOSS = "loss"
OUTPUTS = "outputs"
NEW_PARAMETERS = "new_parameters"
NEW_STATE = "new_state"
"""The results of a step, with `LOSS` and `OUTPUTS`: the new parameters and state are the inputs of the next step."""
PIXELS = "pixel_values"
"""Input of an image model for onnxruntime's training build, and of an exported one: float32 [n, C, H, W]."""
ACTIVATIONS = "activations"
"""Output of the frozen backbone for onnxruntime's training build."""
LABELS = "labels"
"""Class indices for onnxruntime's training build, int64 [n]."""
LOGITS = "logits"
ESTIMATE = "quantity"
"""Output of an exported regression model: the estimate in the label's own unit, float32 [n]."""
# Parts that peft's wrapper modules add to parameter names.
_WRAPPER_NAMES = re.compile(r"base_model\.model\.|base_layer\.|modules_to_save\.default\.|(?<=lora_[AB]\.)default\.")
LEARNING_RATE_INITIALIZER = "fedbus.learning_rate"
"""The constant with the learning rate in the optimizer's graph for onnxruntime's training build."""


def plain_name(name: str) -> str:
    """Return a parameter's name without the parts that peft's wrapper modules add."""
    return _WRAPPER_NAMES.sub("", name)


def exported_name(name: str) -> str:
    """Return the `plain_name` of a tensor in a graph of a `TrainableModel`, which holds the model as `wrapped`."""
    return plain_name(name.removeprefix("wrapped."))
