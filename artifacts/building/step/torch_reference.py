"""Train a model with torch's own autograd, as the reference that an exported training step has to match.

Like the exported step, the reference keeps all trained parameters in one flat vector, and leaves the model unchanged.
It uses neither the tracer nor the rewritten gradients, so it shows their mistakes.
"""

from __future__ import annotations

from collections.abc import Sequence

import torch

from fedbus.artifacts.building.losses import Loss
from fedbus.artifacts.building.not_finite import NotFiniteOrigin, find_origin
from fedbus.artifacts.building.step.optimizers import UpdateInputs, apply_update
from fedbus.artifacts.building.step.trace import FlatLayout
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.errors import SelfCheckError
from fedbus.artifacts.graph_names import plain_name
from fedbus.artifacts.options import STATE_ROWS, BuildOptions

# AdamW divides a gradient by its own magnitude. If a gradient is only rounding error, as for the bias of an attention
# layer's keys, so is the update. With AdamW, parameters whose gradient is below this fraction of the whole gradient's
# root mean square are not compared.
_NOISE_FLOOR = 1e-3


class TorchReference:
    """The model, and the trained parameters after some steps.

    The constructor takes the flat vector of initial parameters as `start`, and the names of its tensors as `order`.

    Attributes:
        parameters: the trained parameters, float32 [n]. Their last values can be running statistics of batch norms.
        comparable: False for parameters that a comparison should leave out; see `_NOISE_FLOOR`. bool [n].
        layout: names and shapes of the trained parameters.
    """

    def __init__(
        self, model: TrainableModel, order: Sequence[str], loss: Loss, options: BuildOptions, start: torch.Tensor
    ) -> None:
        named = plain_tensors(model)
        parameters = {name for name, _ in model.plain_parameters()}
        statistics = tuple(name for name in order if name not in parameters)
        self.layout = FlatLayout({name: named[name].shape for name in order}, statistics)
        self.parameters = start.clone()
        self.comparable = torch.ones(len(start), dtype=torch.bool)
        self._model = model
        self._loss = loss
        self._options = options
        self._start = start.clone()
        self._full_names = _full_names(model)
        # The optimizer changes only the first values of the vector. The running statistics after them have no gradient.
        learned_count = self.layout.learned
        state_vectors = STATE_ROWS[options.optimizer]
        self._state = torch.zeros(state_vectors, learned_count) if state_vectors else None
        self._anchor = start[:learned_count].clone() if options.proximal else None
        self._rate = torch.tensor(options.learning_rate)
        self._steps = 0

    def outputs(self, inputs: torch.Tensor) -> torch.Tensor:
        """Return the model's outputs with the current parameters. Raises SelfCheckError unless they are finite."""
        tensors = self.layout.tensors(self.parameters)
        with torch.no_grad():
            outputs = self._call(tensors, inputs)
            if not outputs.isfinite().all():
                origin = find_origin(lambda: [self._call(tensors, inputs)])
                if origin is None:
                    # `find_origin` has repeated the same call, and its outputs were finite this time.
                    origin = NotFiniteOrigin(
                        "the cause is random", "check whether the model computes with random numbers"
                    )
                raise SelfCheckError(f"the model's outputs are not finite: {origin.cause}", hint=origin.hint)
        return outputs

    def step(self, inputs: torch.Tensor, targets: torch.Tensor) -> float:
        """Take a step and return the loss before it.

        Raises SelfCheckError when the loss, the gradient or the new parameters are not finite. The message names
        the cause.
        """
        tensors = self._copies(self.parameters)
        loss, *gradients = self._results(tensors, inputs, targets)
        gradient = torch.cat([part.reshape(-1) for part in gradients])
        learned_count = self.layout.learned
        if self._options.optimizer == "adamw":
            self.comparable[:learned_count] &= gradient.abs() > _NOISE_FLOOR * gradient.square().mean().sqrt()
        self._steps += 1
        step = torch.tensor(float(self._steps))
        update_inputs = UpdateInputs(self.parameters[:learned_count], self._rate, self._state, step, self._anchor)
        updated, self._state = apply_update(update_inputs, gradient, self._options)
        statistics = [tensors[name].detach().reshape(-1) for name in self.layout.statistics]
        self.parameters = torch.cat([updated, *statistics])
        if not (loss.isfinite() and self.parameters.isfinite().all()):
            raise self._explain(inputs, targets)
        return float(loss)

    def _copies(self, parameters: torch.Tensor) -> dict[str, torch.Tensor]:
        """Return the tensors of a step. Gradients are computed for all but the running statistics."""
        named = self.layout.tensors(parameters)
        return {name: value.clone().requires_grad_(name not in self.layout.statistics) for name, value in named.items()}

    def _results(
        self, tensors: dict[str, torch.Tensor], inputs: torch.Tensor, targets: torch.Tensor
    ) -> list[torch.Tensor]:
        """Return the loss and the gradients. Running statistics in `tensors` are updated in place, as torch does."""
        # The model is in eval mode. Only the batch norms whose statistics are learned switch to training mode.
        batch_norms = [
            self._model.get_submodule(self._full_names[name].rpartition(".")[0]) for name in self.layout.statistics
        ]
        for batch_norm in batch_norms:
            batch_norm.training = True
        try:
            loss = self._loss(self._call(tensors, inputs), targets)
        finally:
            for batch_norm in batch_norms:
                batch_norm.training = False
        learned = [value for name, value in tensors.items() if name not in self.layout.statistics]
        return [loss.detach(), *torch.autograd.grad(loss, learned, allow_unused=True, materialize_grads=True)]

    def _explain(self, inputs: torch.Tensor, targets: torch.Tensor) -> SelfCheckError:
        """Return the error for a step that is not finite.

        If the batch also fails with the initial parameters, the error names the operation at fault. Otherwise, the
        updates have caused the failure, so it blames the learning rate.
        """
        origin = find_origin(lambda: self._results(self._copies(self._start), inputs, targets))
        if origin:
            return SelfCheckError(
                f"the loss or its gradient is not finite, in torch too: {origin.cause}", hint=origin.hint
            )
        return SelfCheckError(
            f"training diverges in step {self._steps} with the learning rate {float(self._rate):.3g}",
            hint="lower --learning-rate",
        )

    def _call(self, tensors: dict[str, torch.Tensor], inputs: torch.Tensor) -> torch.Tensor:
        """Run the model with these tensors in place of its own."""
        by_full_name = {self._full_names[name]: value for name, value in tensors.items()}
        outputs: torch.Tensor = torch.func.functional_call(self._model, by_full_name, (inputs,))
        return outputs


def plain_tensors(model: TrainableModel) -> dict[str, torch.Tensor]:
    """Return the model's parameters and buffers by their plain names."""
    buffers = {plain_name(name): value for name, value in model.wrapped.named_buffers()}
    return {**buffers, **dict(model.plain_parameters())}


def _full_names(model: TrainableModel) -> dict[str, str]:
    """Return the full name of each parameter and buffer in the model, by its name in `plain_tensors`."""
    plain = {id(value): name for name, value in plain_tensors(model).items()}
    tensors = (*model.named_parameters(), *model.named_buffers())
    return {plain[id(value)]: name for name, value in tensors if id(value) in plain}
