r"""Declare the bundled model ``perceptron``, with which ``fedbus audit-privacy`` shows that updates can leak data.

Its first layer is linear in the pixels, so the training images can be reconstructed from the update of that layer.

This command, in the root of a checkout, writes the bundled files::

    fedbus artifacts build --model artifacts/perceptron_model.py:perceptron --train full \
        --labels data/fashion_mnist/users -o artifacts/perceptron
"""

from __future__ import annotations

from collections import OrderedDict

from torch import nn

from fedbus.artifacts.sources.declared_model import Images, Model


def perceptron() -> Model:
    """Return a network with one hidden layer and random weights, for the sample of Fashion-MNIST."""
    layers = OrderedDict(pixels=nn.Flatten(), hidden=nn.Linear(28 * 28, 128), relu=nn.ReLU(), head=nn.Linear(128, 10))
    return Model(nn.Sequential(layers), Images(28, channels=1), name="perceptron", licence="MIT")
