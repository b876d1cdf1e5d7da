"""Express what a model takes in the terms of datasets, so that a model and a dataset can be compared.

Only datasets for text classifiers state the size of their vocabulary.
"""

from __future__ import annotations

from fedbus.artifacts.model_specs import ImageSpec, ModelFacts, TextClassifierSpec, TextSpec, VectorSpec
from fedbus.data.dataset import ExampleFormat


def form_of(model: ModelFacts) -> ExampleFormat:
    """Return the type and shape of a model's examples, as datasets store them."""
    match model:
        case ImageSpec():
            return ExampleFormat("images", (model.height, model.width, model.channels))
        case VectorSpec():
            return ExampleFormat("vectors", (model.values,))
        case TextSpec():
            return ExampleFormat("tokens", (model.tokens,))
        case TextClassifierSpec():
            return ExampleFormat("tokens", (model.tokens,), model.vocabulary)
