"""Load the pretrained MobileNetV3-Small from the Hugging Face hub, and give it a new head that few photos can train.

Source: Howard et al., Searching for MobileNetV3 (2019, arXiv 1905.02244). The layers are defined here, because the
library timm, whose weights these are, needs torchvision. They have timm's names, and the sizes of its tensors.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from safetensors.torch import load_file
from torch import Tensor, nn
from torch.nn import functional
from transformers.utils import cached_file

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.model_input import RESIZING_KEY, describe_resizing
from fedbus.artifacts.options import FEW_PHOTOS_MODEL
from fedbus.artifacts.progress import Stage
from fedbus.artifacts.sources.declared_model import Images, Model
from fedbus.artifacts.sources.hub import fetch_json, fetch_licence, loading
from fedbus.data.image_format import Resizing
from fedbus.data.image_processors import image_steps

IMAGE_SIDE = 224
"""Height and width of the images that the model was trained on, in pixels."""
FEATURE_LENGTH = 16
"""L2 norm of the features that a new head gets. With it, the default learning rate of a build suits the head."""
_STAGES = ((2, nn.ReLU), (2, nn.ReLU), (2, nn.Hardswish), (1, nn.Hardswish), (2, nn.Hardswish), (1, nn.Hardswish))
"""Stride of each stage's first block, and the activation of its blocks."""
_Tensors = Mapping[str, Tensor]


def _below(weights: _Tensors, name: str) -> _Tensors:
    """Return the tensors of a layer, without the layer's name in theirs."""
    return {key.removeprefix(f"{name}."): value for key, value in weights.items() if key.startswith(f"{name}.")}


def _numbered(weights: _Tensors) -> list[_Tensors]:
    """Return the tensors of the layers 0, 1, and so on."""
    layers: list[_Tensors] = []
    while layer := _below(weights, str(len(layers))):
        layers.append(layer)
    return layers


def _convolution(weights: _Tensors, name: str, stride: int = 1) -> nn.Conv2d:
    """Return a convolution that fits its tensors. One with a single input for each output is depthwise."""
    outputs, inputs, kernel, _ = weights[f"{name}.weight"].shape
    groups = outputs if inputs == 1 else 1
    has_bias = f"{name}.bias" in weights
    return nn.Conv2d(inputs * groups, outputs, kernel, stride, kernel // 2, groups=groups, bias=has_bias)


def _norm(weights: _Tensors, name: str) -> nn.BatchNorm2d:
    return nn.BatchNorm2d(len(weights[f"{name}.weight"]))


class _SqueezeAndExcite(nn.Module):
    def __init__(self, weights: _Tensors) -> None:
        super().__init__()
        self.conv_reduce = _convolution(weights, "conv_reduce")
        self.conv_expand = _convolution(weights, "conv_expand")

    def forward(self, maps: Tensor) -> Tensor:
        """Return the maps, each scaled by a factor that depends on the means of all."""
        squeezed = functional.relu(self.conv_reduce(maps.mean((2, 3), keepdim=True)))
        return maps * functional.hardsigmoid(self.conv_expand(squeezed))


class _Block(nn.Sequential):
    """An inverted residual block. The first block has no expansion, and the last one is only a convolution."""

    def __init__(self, weights: _Tensors, stride: int, activation: Callable[[], nn.Module]) -> None:
        super().__init__()
        # In timm's names, pw is pointwise, dw is depthwise, and pwl is the linear projection after an expansion.
        order = ("conv_pw", "conv_dw", "conv_pwl") if "conv_pwl.weight" in weights else ("conv", "conv_dw", "conv_pw")
        names = [name for name in order if f"{name}.weight" in weights]
        excitation = _below(weights, "se")
        for number, name in enumerate(names, 1):
            self.add_module(name, _convolution(weights, name, stride if name == "conv_dw" else 1))
            self.add_module(f"bn{number}", _norm(weights, f"bn{number}"))
            # The projection at the end of a block has no activation. A block of a single convolution does have one.
            if number == 1 or number < len(names):
                self.add_module(f"act{number}", activation())
            if name == "conv_dw" and excitation:
                self.add_module("se", _SqueezeAndExcite(excitation))

    def forward(self, input: Tensor) -> Tensor:
        """Return the results of the layers, plus the input if it has their shape."""
        result = input
        for layer in self:
            result = layer(result)
        return input + result if input.shape[1:] == result.shape[1:] else result


class MobileNetV3(nn.Module):
    """Computes logits [n, classes] from images [n, 3, height, width].

    Without `classes`, it has the head of its weights. With them, it has a new head whose weights are zero. That head
    gets features with a mean of 0 and a norm of `FEATURE_LENGTH`, so that one learning rate suits all photos.
    """

    def __init__(self, weights: _Tensors, classes: int | None = None) -> None:
        super().__init__()
        self.conv_stem = _convolution(weights, "conv_stem", stride=2)
        self.bn1 = _norm(weights, "bn1")
        self.blocks = nn.Sequential()
        for stage, (stride, activation) in zip(_numbered(_below(weights, "blocks")), _STAGES, strict=True):
            first, *others = _numbered(stage)
            blocks = [_Block(first, stride, activation), *(_Block(block, 1, activation) for block in others)]
            self.blocks.append(nn.Sequential(*blocks))
        self.conv_head = _convolution(weights, "conv_head")
        pretrained_classes, width = weights["classifier.weight"].shape
        self.norm: nn.Module = nn.Identity()
        self.classifier = nn.Linear(width, pretrained_classes)
        self.load_state_dict(weights)
        if classes is not None:
            self.norm = nn.LayerNorm(width)
            self.classifier = nn.Linear(width, classes, bias=False)
            # A layer norm's result has the length sqrt(width). This gain changes it to FEATURE_LENGTH.
            nn.init.constant_(self.norm.weight, FEATURE_LENGTH * width**-0.5)
            nn.init.zeros_(self.classifier.weight)

    def forward(self, images: Tensor) -> Tensor:
        """Return the logits."""
        maps = self.blocks(functional.hardswish(self.bn1(self.conv_stem(images))))
        features = functional.hardswish(self.conv_head(maps.mean((2, 3), keepdim=True)))
        logits: Tensor = self.classifier(self.norm(features.flatten(1)))
        return logits


@dataclass(frozen=True)
class _WithNewHead(Model):
    """The model as a build takes it."""

    @property
    def about(self) -> dict[str, Any]:
        """Origin of the model, whose head is untrained, and the way in which photos are resized for it."""
        # Objects often reach the edge of a photo, so crop the largest square, without the usual margin.
        resizing = describe_resizing(Resizing(shortest_edge=IMAGE_SIDE))
        return {**super().about, "source": FEW_PHOTOS_MODEL, "fresh_head": True, RESIZING_KEY: resizing}


def load_weights(stage: Stage = lambda _: None) -> _Tensors:
    """Return the pretrained weights, which the hub's client downloads once. Raises ExportError if that fails."""
    with loading(FEW_PHOTOS_MODEL, stage):
        return load_file(str(cached_file(FEW_PHOTOS_MODEL, "model.safetensors")))


def load_mobilenet(classes: Sequence[str] | None, *, stage: Stage = lambda _: None) -> Model:
    """Return the model with a new head for these classes.

    Raises:
        ExportError: there are no classes, or the model cannot be downloaded.
    """
    if not classes:
        raise ExportError(
            f"{FEW_PHOTOS_MODEL} does not name its own classes",
            hint="put the photos into a folder for each class, or name the classes with --labels",
        )
    weights = load_weights(stage)
    # timm keeps the pixels' mean and deviation in config.json, so there are no settings of an image processor to pass.
    config = fetch_json(FEW_PHOTOS_MODEL, "config.json")
    steps, _ = image_steps(settings={}, config=config, channels=3)
    return _WithNewHead(
        MobileNetV3(weights, len(classes)).eval(),
        Images(IMAGE_SIDE, mean=steps.mean, std=steps.std),
        classes,
        name=FEW_PHOTOS_MODEL.partition("/")[2],
        licence=fetch_licence(FEW_PHOTOS_MODEL),
    )
