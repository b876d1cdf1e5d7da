"""A small CNN for learn.html. Build it with this command:

fedbus artifacts build --model cnn.py:model --train full --optimizer adamw --learning-rate 0.003 -o cnn
"""

import torch
from torch import nn

import fedbus


def model() -> fedbus.Model:
    """Return a network with random weights, which sorts colour images into two classes."""
    torch.manual_seed(0)
    first = nn.Conv2d(3, 8, 3), nn.ReLU(), nn.MaxPool2d(2)
    second = nn.Conv2d(8, 16, 3), nn.ReLU(), nn.MaxPool2d(2)
    layers = nn.Sequential(*first, *second, nn.Flatten(), nn.Linear(16 * 6 * 6, 2))
    return fedbus.Model(layers, fedbus.Images(32), classes=2)
