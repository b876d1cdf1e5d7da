"""Declare the CNN for fedbus."""

from torch import nn

import fedbus


def model() -> fedbus.Model:
    """Return two convolutions with pooling, and a dense layer."""
    layers = [nn.Conv2d(1, 8, 5), nn.ReLU(), nn.MaxPool2d(2), nn.Conv2d(8, 16, 5), nn.ReLU(), nn.MaxPool2d(2)]
    return fedbus.Model(nn.Sequential(*layers, nn.Flatten(), nn.Linear(256, 10)), fedbus.Images(28, 1), classes=10)
