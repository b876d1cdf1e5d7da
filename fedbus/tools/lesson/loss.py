"""Define the loss with which the phones of a school class train the model's linear head in ``fedbus lesson``.

The model's classes are called *things*. At a high temperature, an update hardly depends on how wrong the model is.
Otherwise, the honest phones would undo an attack in the next round, and the pupils could not see its effect.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from torch import Tensor


def head_loss(logits: Tensor, targets: Tensor, *, feature_length: float) -> Tensor:
    """Return the cross-entropy at a high temperature, for logits and class probabilities [photos, things].

    Each thing counts the same, whatever its number of photos. ``feature_length`` is the L2 norm of the features that
    the head gets. The last factor makes the learning rate independent of that norm and of the temperature.

    This loss is built into the cached model. After changing it, increase the number in ``model_folder._BUILD``.
    """
    things = logits.shape[1]
    # The weights grow with the temperature, which predictions do not apply. With this value, a phone shows a clear
    # winner for a clear photo.
    temperature = 16 * things
    log_probabilities = (logits / temperature).log_softmax(1)
    mean_by_thing = (targets * log_probabilities).sum(0) / targets.sum(0).clamp(min=1)
    return -mean_by_thing.mean() * (temperature / feature_length) ** 2
