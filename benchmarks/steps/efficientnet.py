"""EfficientNet-lite0 with random weights, so that the benchmark needs no download."""

from __future__ import annotations

from collections.abc import Iterator

import torch
from torch import nn

_STEM = 32
_HEAD = 1_280
_CLASSES = 1_000
_STAGES = (
    # expansion, kernel, stride, channels, blocks
    (1, 3, 1, 16, 1),
    (6, 3, 2, 24, 2),
    (6, 5, 2, 40, 2),
    (6, 3, 2, 80, 3),
    (6, 5, 1, 112, 3),
    (6, 5, 2, 192, 4),
    (6, 3, 1, 320, 1),
)


class _Residual(nn.Module):
    def __init__(self, *layers: nn.Module) -> None:
        super().__init__()
        self.layers = nn.Sequential(*layers)

    def forward(self, images: torch.Tensor) -> torch.Tensor:
        """Return the images plus the results of the layers for them."""
        result: torch.Tensor = images + self.layers(images)
        return result


class _EfficientNet(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.stem = nn.Sequential(*_convolution(3, _STEM, 3, 2))
        self.blocks = nn.Sequential(*_blocks())
        self.top = nn.Sequential(*_convolution(_STAGES[-1][3], _HEAD, 1), nn.AdaptiveAvgPool2d(1), nn.Flatten())
        self.classifier = nn.Linear(_HEAD, _CLASSES)

    def forward(self, images: torch.Tensor) -> torch.Tensor:
        """Return logits [n, 1000] for images [n, 3, 224, 224]."""
        logits: torch.Tensor = self.classifier(self.top(self.blocks(self.stem(images))))
        return logits


def efficientnet_lite0() -> nn.Module:
    """Return a classifier of 1,000 classes for images [n, 3, 224, 224], with 4.7 million parameters.

    The architecture is that of Google's EfficientNet-lite0 (Tan and Le 2019, arXiv 1905.11946, without squeeze and
    excitation). Its batch norms have the statistics of a random batch, because activations would vanish without them.
    """
    model = _EfficientNet()
    with torch.no_grad():
        model(torch.randn(2, 3, 224, 224))
    return model.eval()


def _blocks() -> Iterator[nn.Module]:
    width = _STEM
    for expansion, kernel, first_stride, channels, count in _STAGES:
        for number in range(count):
            inner = width * expansion
            stride = 1 if number else first_stride
            layers = _convolution(width, inner, 1) if expansion > 1 else []
            layers += _convolution(inner, inner, kernel, stride, groups=inner)
            layers += _convolution(inner, channels, 1)[:-1]
            yield _Residual(*layers) if stride == 1 and width == channels else nn.Sequential(*layers)
            width = channels


def _convolution(inputs: int, outputs: int, kernel: int, stride: int = 1, groups: int = 1) -> list[nn.Module]:
    convolution = nn.Conv2d(inputs, outputs, kernel, stride, kernel // 2, groups=groups, bias=False)
    # A momentum of 1 replaces the statistics by those of the latest batch.
    return [convolution, nn.BatchNorm2d(outputs, momentum=1.0), nn.ReLU6()]
