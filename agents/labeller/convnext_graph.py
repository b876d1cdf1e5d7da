"""Write a ConvNeXt as an ONNX graph, from weights with the names of the library timm.

Source: Liu et al., A ConvNet for the 2020s (2022, arXiv 2201.03545). Importing torch and exporting the model would take
as long as labelling hundreds of photos, so this module writes the few kinds of layers itself.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import count

import numpy as np
import onnx
from numpy.typing import NDArray

from fedbus.artifacts.engines.graph_builder import GraphBuilder

PIXELS = "pixels"
"""The graph's input: one normalised image, float32 [1, height, width, 3]. Its output is the logits, [1, classes]."""
_OPSET = 20
"""The first version of ONNX's operators that has Gelu."""
_NORM_EPSILON = 1e-6


def convnext_graph(weights: Mapping[str, NDArray[np.float32]], side: int) -> onnx.ModelProto:
    """Return the float32 model for square images with this side. The weights determine its depth and widths."""
    layers = _Layers(weights)
    maps = layers.norm("stem.1", layers.downsampling("stem.0", PIXELS))
    for stage in layers.numbered("stages"):
        if f"{stage}.downsample.0.weight" in weights:
            maps = layers.downsampling(f"{stage}.downsample.1", layers.norm(f"{stage}.downsample.0", maps))
        for block in layers.numbered(f"{stage}.blocks"):
            maps = layers.block(block, maps)
    logits = layers.linear("head.fc", layers.norm("head.norm", layers.mean(maps)))
    return layers.graph.model({PIXELS: [1, side, side, 3]}, {"logits": logits})


class _Layers:
    """Adds layers to a graph. A method takes the layer's name and that of its input, and returns that of its output.

    Feature maps have their channels last, so that most of the work is plain matrix products, which can be quantized.
    """

    def __init__(self, weights: Mapping[str, NDArray[np.float32]]) -> None:
        self._weights = weights
        self.graph = GraphBuilder({}, _OPSET)

    def numbered(self, parent: str) -> Iterator[str]:
        """Yield the names of the layers ``parent.0``, ``parent.1``, and so on."""
        for number in count():
            if not any(name.startswith(f"{parent}.{number}.") for name in self._weights):
                return
            yield f"{parent}.{number}"

    def block(self, name: str, maps: str) -> str:
        """Add a residual block: a depthwise convolution, a layer norm, and two linear layers."""
        channels, _, kernel, _ = self._weights[f"{name}.conv_dw.weight"].shape
        mixed = self._convolution(f"{name}.conv_dw", maps, group=channels, pads=[kernel // 2] * 4)
        hidden = self.linear(f"{name}.mlp.fc1", self.norm(f"{name}.norm", mixed))
        activated = self.graph.add("Gelu", [hidden])
        change = self.linear(f"{name}.mlp.fc2", activated, gain=self._weights[f"{name}.gamma"])
        return self.graph.add("Add", [maps, change])

    def downsampling(self, name: str, maps: str) -> str:
        """Add a convolution over patches that do not overlap."""
        return self._convolution(name, maps, strides=self._weights[f"{name}.weight"].shape[2:])

    def linear(self, name: str, rows: str, gain: NDArray[np.float32] | float = 1.0) -> str:
        """Add a linear layer whose outputs are multiplied by ``gain``."""
        matrix = self.graph.constant(self._weights[f"{name}.weight"].T * gain)
        bias = self.graph.constant(self._weights[f"{name}.bias"] * gain)
        return self.graph.add("Add", [self.graph.add("MatMul", [rows, matrix]), bias])

    def norm(self, name: str, rows: str) -> str:
        """Add a layer norm over the channels."""
        return self.graph.add("LayerNormalization", [rows, *self._parameters(name)], {"epsilon": _NORM_EPSILON})

    def mean(self, maps: str) -> str:
        """Add the mean over height and width."""
        axes = self.graph.constant(np.array([1, 2], np.int64))
        return self.graph.add("ReduceMean", [maps, axes], {"keepdims": 0})

    def _convolution(self, name: str, maps: str, **attributes: object) -> str:
        channels_first = self.graph.add("Transpose", [maps], {"perm": [0, 3, 1, 2]})
        result = self.graph.add("Conv", [channels_first, *self._parameters(name)], attributes)
        return self.graph.add("Transpose", [result], {"perm": [0, 2, 3, 1]})

    def _parameters(self, name: str) -> list[str]:
        return [self.graph.constant(self._weights[f"{name}.{part}"]) for part in ("weight", "bias")]
