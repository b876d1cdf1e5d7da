"""Write the two encoders of a SigLIP as ONNX graphs, from weights with the names of transformers.

Source: Zhai et al., Sigmoid Loss for Language Image Pre-Training (2023, arXiv 2303.15343). SigLIP 2 has the same
layers. Both graphs return embeddings [n, width], which are not normalised.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import NamedTuple

import numpy as np
import onnx
from numpy.typing import NDArray
from pydantic import BaseModel

from fedbus.artifacts.engines.graph_builder import GraphBuilder

Floats = NDArray[np.float32]
ReadWeight = Callable[[str], Floats]

PIXELS = "pixels"
"""Input of the image encoder: normalised squares of any whole number of patches, [n, 3, side, side]."""
POSITIONS = "positions"
"""Input of the image encoder: the embedding of each patch's position, [patches, width]."""
TOKENS = "tokens"
"""Input of the text encoder: the embeddings of the tokens plus those of their positions, [n, tokens, width]."""
_OPSET = 20


class EncoderConfig(BaseModel):
    """The sizes of an encoder. A model's ``config.json`` leaves out those that have these defaults."""

    hidden_size: int = 768
    num_hidden_layers: int = 12
    num_attention_heads: int = 12
    layer_norm_eps: float = 1e-6
    image_size: int = 224
    patch_size: int = 16


class Encoder(NamedTuple):
    """A graph in float32. Its large matrices are further inputs, because copying them into it would take seconds."""

    model: onnx.ModelProto
    matrices: dict[str, Floats]


def image_graph(weight: ReadWeight, config: EncoderConfig) -> Encoder:
    """Return the image encoder."""
    layers = _Layers(lambda name: weight(f"vision_model.{name}"), config)
    tokens = layers.norm("post_layernorm", layers.encoder(layers.patches()))
    inputs: dict[str, list[int | str]] = {PIXELS: ["n", 3, "side", "side"], POSITIONS: ["patches", config.hidden_size]}
    return layers.finished(inputs, layers.pooled(tokens))


def text_graph(weight: ReadWeight, config: EncoderConfig) -> Encoder:
    """Return the text encoder."""
    layers = _Layers(lambda name: weight(f"text_model.{name}"), config)
    tokens = layers.norm("final_layer_norm", layers.encoder(TOKENS))
    embeddings = layers.linear("head", layers.last(tokens))
    return layers.finished({TOKENS: ["n", "length", config.hidden_size]}, embeddings)


class _Layers:
    """Adds layers to a graph. Methods take and return the names of values."""

    def __init__(self, weight: ReadWeight, config: EncoderConfig) -> None:
        self._weight = weight
        self._config = config
        self._matrices: dict[str, Floats] = {}
        self.graph = GraphBuilder({}, _OPSET)

    def finished(self, inputs: dict[str, list[int | str]], embeddings: str) -> Encoder:
        """Return the encoder with these inputs and this output."""
        shapes = {name: matrix.shape for name, matrix in self._matrices.items()}
        return Encoder(self.graph.model({**inputs, **shapes}, {"embeddings": embeddings}), self._matrices)

    def patches(self) -> str:
        """Add the embedding of the patches and of their positions."""
        strides = {"strides": [self._config.patch_size] * 2}
        maps = self.graph.add("Conv", [PIXELS, *self._parameters("embeddings.patch_embedding")], strides)
        rows = self._transposed(self.graph.reshape(maps, [0, 0, -1]), [0, 2, 1])
        return self.graph.add("Add", [rows, POSITIONS])

    def encoder(self, tokens: str) -> str:
        """Add all blocks of the transformer."""
        for number in range(self._config.num_hidden_layers):
            block = f"encoder.layers.{number}"
            normed = self.norm(f"{block}.layer_norm1", tokens)
            projections = [self.linear(f"{block}.self_attn.{part}_proj", normed) for part in "qkv"]
            change = self.linear(f"{block}.self_attn.out_proj", self._attention(*projections))
            tokens = self.graph.add("Add", [tokens, change])
            tokens = self._with_mlp(f"{block}.layer_norm2", f"{block}.mlp", tokens)
        return tokens

    def pooled(self, tokens: str) -> str:
        """Add the head, in which one learned query attends to all tokens."""
        matrices = np.split(self._weight("head.attention.in_proj_weight"), 3)
        biases = np.split(self._weight("head.attention.in_proj_bias"), 3)
        query = self.graph.constant(self._weight("head.probe") @ matrices[0].T + biases[0])
        keys = self._affine(tokens, matrices[1], biases[1])
        values = self._affine(tokens, matrices[2], biases[2])
        attended = self.linear("head.attention.out_proj", self._attention(query, keys, values))
        return self.last(self._with_mlp("head.layernorm", "head.mlp", attended))

    def last(self, tokens: str) -> str:
        """Select the last token."""
        return self.graph.add("Gather", [tokens, self.graph.constant(np.array(-1, np.int64))], {"axis": 1})

    def linear(self, name: str, rows: str) -> str:
        """Add a linear layer."""
        return self._affine(rows, self._weight(f"{name}.weight"), self._weight(f"{name}.bias"))

    def norm(self, name: str, rows: str) -> str:
        """Add a layer norm."""
        epsilon = {"epsilon": self._config.layer_norm_eps}
        return self.graph.add("LayerNormalization", [rows, *self._parameters(name)], epsilon)

    def _with_mlp(self, norm: str, mlp: str, tokens: str) -> str:
        hidden = self.linear(f"{mlp}.fc1", self.norm(norm, tokens))
        activated = self.graph.add("Gelu", [hidden], {"approximate": "tanh"})
        return self.graph.add("Add", [tokens, self.linear(f"{mlp}.fc2", activated)])

    def _attention(self, queries: str, keys: str, values: str) -> str:
        head_width = self._config.hidden_size // self._config.num_attention_heads

        def by_head(rows: str, order: list[int]) -> str:
            return self._transposed(self.graph.reshape(rows, [0, 0, -1, head_width]), order)

        scores = self.graph.add("MatMul", [by_head(queries, [0, 2, 1, 3]), by_head(keys, [0, 2, 3, 1])])
        scaled = self.graph.add("Mul", [scores, self.graph.constant(np.array(1 / math.sqrt(head_width), np.float32))])
        mixed = self.graph.add("MatMul", [self.graph.add("Softmax", [scaled]), by_head(values, [0, 2, 1, 3])])
        return self.graph.reshape(self._transposed(mixed, [0, 2, 1, 3]), [0, 0, self._config.hidden_size])

    def _affine(self, rows: str, matrix: Floats, bias: Floats) -> str:
        name = f"matrix_{len(self._matrices)}"
        self._matrices[name] = matrix
        product = self.graph.add("MatMul", [rows, self._transposed(name, [1, 0])])
        return self.graph.add("Add", [product, self.graph.constant(bias)])

    def _transposed(self, values: str, order: list[int]) -> str:
        return self.graph.add("Transpose", [values], {"perm": order})

    def _parameters(self, name: str) -> list[str]:
        return [self.graph.constant(self._weight(f"{name}.{part}")) for part in ("weight", "bias")]
