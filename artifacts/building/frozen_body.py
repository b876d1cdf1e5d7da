"""Run the frozen body of a Hugging Face model only once for each batch, while a build tries several heads on it.

The checks of a build call the model again and again with the same batches, and the body takes nearly all of that time.
Its results still come from torch's own module, and not from a traced graph.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import torch

from fedbus.artifacts.building.torch_internals import tree_leaves
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.building.trained_parameters import outside_base


@contextmanager
def remembering_body(model: TrainableModel, trained: Iterable[str]) -> Iterator[None]:
    """Reuse the results of the model's body within the block, unless one of the `trained` tensors is in the body.

    Do not trace the model within the block.
    """
    wrapped: Any = model.wrapped
    head = set(outside_base(wrapped))
    if not head or not head.issuperset(trained):
        yield
        return
    body = getattr(wrapped, wrapped.base_model_prefix)
    forward = body.forward
    body.forward = _Remembered(forward)
    try:
        yield
    finally:
        body.forward = forward


class _Remembered:
    """A function of tensors that computes its result once for equal arguments."""

    def __init__(self, function: Callable[..., object]) -> None:
        self._function = function
        self._results: dict[tuple[object, ...], object] = {}

    def __call__(self, *arguments: object, **options: object) -> object:
        key = (*options, *map(_identity, tree_leaves((arguments, options))))
        if key not in self._results:
            result = self._function(*arguments, **options)
            if not all(map(_is_reusable, tree_leaves(result))):
                return result
            self._results[key] = result
        # The head may change its input in place.
        return copy.deepcopy(self._results[key])


def _identity(argument: object) -> object:
    """Return a hashable value that is the same for equal arguments."""
    if isinstance(argument, torch.Tensor):
        return argument.shape, argument.detach().numpy().tobytes()
    return repr(argument)


def _is_reusable(result: object) -> bool:
    """Return whether a result is a finite constant. To explain a NaN, a build has to watch it arise again."""
    return isinstance(result, torch.Tensor) and not result.requires_grad and bool(result.isfinite().all())
