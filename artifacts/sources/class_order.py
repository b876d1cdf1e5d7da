"""Read and reorder the classes of a Hugging Face classifier of images or texts.

A dataset can list a pretrained model's classes in another order. The model then keeps its head, and only the order of
its outputs changes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import torch
from transformers import PreTrainedModel

from fedbus.artifacts.building.trained_parameters import head_parameters
from fedbus.artifacts.class_settings import class_settings
from fedbus.data.class_names import make_unique

_LINEAR_LAYERS = (torch.nn.Linear, torch.nn.Conv2d)


def has_classes(config: Any, classes: Sequence[str]) -> bool:
    """Return whether a Hugging Face configuration has exactly these classes, in any order."""
    return sorted(classes_of(config)) == sorted(make_unique(classes))


def classes_of(config: Any) -> tuple[str, ...]:
    """Return the class names of a Hugging Face configuration in the order of the logits, made unique."""
    return make_unique(str(config.id2label[index]) for index in sorted(config.id2label))


def sort_head(model: PreTrainedModel, classes: Sequence[str]) -> None:
    """Reorder the head's outputs in place to match `classes`, which are the model's own classes in another order."""
    index_of = {name: index for index, name in enumerate(classes_of(model.config))}
    classes = make_unique(classes)
    order = [index_of[name] for name in classes]
    layers = dict.fromkeys(model.get_submodule(name.rpartition(".")[0]) for name in head_parameters(model))
    linear = [layer for layer in layers if isinstance(layer, _LINEAR_LAYERS)]
    outputs = [layer for layer in linear if len(layer.weight) == len(order)]
    for layer in outputs:
        # Several layers can have one output per class. A distilled model has two classifiers, and both are reordered.
        # But an earlier square layer is a hidden one whose width only happens to equal the number of classes.
        if layer is outputs[-1] or layer.weight.shape[1] != len(order):
            for values in layer.parameters():
                values.data = values.data[order]
    model.config.update(class_settings(classes))
