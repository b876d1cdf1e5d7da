"""Update a flat vector of parameters with SGD, momentum or AdamW, in torch operators that can be exported."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace

import torch
from torch import Tensor

from fedbus.artifacts.manifest import OptimizerKind
from fedbus.artifacts.options import BETAS, EPSILON, MOMENTUM, NORM_EPSILON, BuildOptions


@dataclass(frozen=True)
class UpdateInputs:
    """Inputs of a parameter update, except the gradient.

    Attributes:
        parameters: float32 [n].
        rate: the learning rate, a scalar.
        state: the optimizer state, float32 [rows, n]. Momentum has one row, the velocity. AdamW has two, the first and
            the second moment. None for plain SGD.
        step: the number of this step as a scalar, starting from 1. None for plain SGD.
        anchor: the parameters before the client's first local step, float32 [n]. None without a proximal term.
    """

    parameters: Tensor
    rate: Tensor
    state: Tensor | None = None
    step: Tensor | None = None
    anchor: Tensor | None = None

    def first(self, count: int) -> UpdateInputs:
        """Return the inputs for the first `count` parameters."""
        state = None if self.state is None else self.state[:, :count]
        anchor = None if self.anchor is None else self.anchor[:count]
        return replace(self, parameters=self.parameters[:count], state=state, anchor=anchor)


def apply_update(inputs: UpdateInputs, gradient: Tensor, options: BuildOptions) -> tuple[Tensor, Tensor | None]:
    """Return the parameters and the optimizer state after a step with a gradient float32 [n].

    The proximal term adds mu (p - anchor) to the gradient (FedProx, Li et al. 2020, arXiv 1812.06127). Weight decay is
    decoupled from the gradient (Loshchilov and Hutter 2019, arXiv 1711.05101): it reduces p by rate * decay * p. AdamW
    adds epsilon to the root of the second moment before bias correction, as onnxruntime's training build does.
    """
    if inputs.anchor is not None:
        gradient = gradient + options.proximal * (inputs.parameters - inputs.anchor)
    if options.clip_norm is not None:
        norm = (gradient * gradient).sum().sqrt()
        gradient = gradient * torch.clamp(options.clip_norm / (norm + NORM_EPSILON), max=1.0)
    change, state = _direction(inputs, gradient, options.optimizer)
    parameters = inputs.parameters - inputs.rate * change
    if options.weight_decay:
        parameters = parameters - inputs.rate * options.weight_decay * parameters
    return parameters, state


def _direction(inputs: UpdateInputs, gradient: Tensor, optimizer: OptimizerKind) -> tuple[Tensor, Tensor | None]:
    """Return the vector that the learning rate scales, and the new state."""
    if inputs.state is None:
        return gradient, None
    if optimizer == "momentum":
        velocity = MOMENTUM * inputs.state[0] + gradient
        return velocity, velocity.unsqueeze(0)
    if inputs.step is None:
        raise ValueError("AdamW needs the step number")
    first = BETAS[0] * inputs.state[0] + (1 - BETAS[0]) * gradient
    second = BETAS[1] * inputs.state[1] + (1 - BETAS[1]) * gradient * gradient
    # beta ** step, computed with exp because some GPU backends run the Pow operator on the CPU.
    first_correction, second_correction = (1 - torch.exp(inputs.step * math.log(beta)) for beta in BETAS)
    direction = second_correction.sqrt() / first_correction * first / (second.sqrt() + EPSILON)
    return direction, torch.stack([first, second])
