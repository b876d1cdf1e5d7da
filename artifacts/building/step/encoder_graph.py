"""Write an `Encoder` as an ONNX graph that passes over its activations as rarely as possible.

In int8, the operators between the products take a third of a small model's time. A traced graph also adds a mask of
zeros to each attention, applies each layer scale on its own, and interpolates the position embeddings in every pass.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np
import onnx
from torch import Tensor

from fedbus.artifacts.building.step.encoders import Affine, Encoder, Layer
from fedbus.artifacts.engines.graph_builder import GraphBuilder
from fedbus.artifacts.graph_names import FEATURES, INPUTS

_TOKEN_AXIS = 0
"""Activations are [tokens, n, width]. onnxruntime then multiplies those of each attention head without a copy."""


def encoder_graph(encoder: Encoder, image_shape: Sequence[int], opset: int) -> onnx.ModelProto:
    """Return the graph in float32, from images [n, *image_shape] to their features."""
    writer = _Writer(encoder, GraphBuilder({}, opset))
    return writer.graph.model({INPUTS: ["batch", *image_shape]}, {FEATURES: writer.features()})


class _Writer:
    """Adds layers to a graph. Methods take and return the names of values."""

    def __init__(self, encoder: Encoder, graph: GraphBuilder) -> None:
        self._encoder = encoder
        self._head_width = encoder.width // encoder.heads
        self.graph = graph

    def features(self) -> str:
        """Add the whole encoder."""
        encoder = self._encoder
        tokens = self._embedded()
        layers = list(encoder.layers)
        pooling_layer = layers.pop() if encoder.pooling == "attention" else None
        for layer in layers:
            tokens = self._layer(layer, tokens)
        if pooling_layer:
            return self.graph.reshape(self._pooled(pooling_layer, tokens), [-1, encoder.width])
        assert encoder.norm is not None
        tokens = self._norm(encoder.norm, tokens)
        parts = [self._slice(tokens, 0, 1)]
        if encoder.pooling == "class_and_mean":
            patches = self._slice(tokens, 1, len(encoder.positions))
            parts.append(self.graph.add("ReduceMean", [patches, self._integers(_TOKEN_AXIS)]))
        joined = self.graph.add("Concat", parts, {"axis": -1})
        return self.graph.reshape(joined, [-1, encoder.feature_count])

    def _embedded(self) -> str:
        """Add the tokens of the patches and their positions."""
        patches = self._encoder.patches
        maps = self.graph.add("Conv", [INPUTS, self._constant(patches)], {"strides": list(patches.shape[2:])})
        rows = self._transposed(self.graph.reshape(maps, [0, 0, -1]), [2, 0, 1])
        if self._encoder.has_class_token:
            # Pad takes the counts before each of the three axes, and then those after them.
            rows = self.graph.add("Pad", [rows, self._integers(1, 0, 0, 0, 0, 0)])
        return self._plus(rows, self._encoder.positions[:, None])

    def _layer(self, layer: Layer, tokens: str) -> str:
        normed = self._norm(layer.attention_norm, tokens)
        change = self._attention(layer, self._linear(self._queries(layer), normed), normed)
        return self._with_mlp(layer, self.graph.add("Add", [tokens, change]))

    def _pooled(self, layer: Layer, tokens: str) -> str:
        """Add the layer that has one query."""
        normed = self._norm(layer.attention_norm, tokens)
        query = self._linear(self._queries(layer), self._slice(normed, 0, 1))
        return self._with_mlp(layer, self._attention(layer, query, normed))

    def _queries(self, layer: Layer) -> Affine:
        """Return the linear layer of the queries, with the scale of the attention's scores."""
        return Affine(*(values / math.sqrt(self._head_width) for values in layer.queries))

    def _attention(self, layer: Layer, queries: str, normed: str) -> str:
        """Add the attention of queries that are scaled already."""

        def by_head(rows: str, order: list[int]) -> str:
            return self._transposed(self.graph.reshape(rows, [0, -1, self._head_width]), order)

        # The bias of the keys adds the same to all scores of a query, which the softmax ignores.
        keys = self._product(layer.keys.weight, normed)
        scores = self.graph.add("MatMul", [by_head(queries, [1, 0, 2]), by_head(keys, [1, 2, 0])])
        # A query's weights add up to 1, so the bias of the values can join that of the next product.
        values = self._product(layer.values.weight, normed)
        out = Affine(layer.out.weight, layer.out.bias + layer.out.weight @ layer.values.bias)
        mixed = self.graph.add("MatMul", [self.graph.add("Softmax", [scores]), by_head(values, [1, 0, 2])])
        return self._linear(out, self.graph.reshape(self._transposed(mixed, [1, 0, 2]), [0, -1, self._encoder.width]))

    def _with_mlp(self, layer: Layer, tokens: str) -> str:
        hidden = self.graph.add("Gelu", [self._linear(layer.up, self._norm(layer.mlp_norm, tokens))])
        return self.graph.add("Add", [tokens, self._linear(layer.down, hidden)])

    def _norm(self, norm: Affine, rows: str) -> str:
        epsilon = {"epsilon": self._encoder.epsilon}
        return self.graph.add("LayerNormalization", [rows, *map(self._constant, norm)], epsilon)

    def _linear(self, linear: Affine, rows: str) -> str:
        return self._plus(self._product(linear.weight, rows), linear.bias)

    def _product(self, weight: Tensor, rows: str) -> str:
        return self.graph.add("MatMul", [rows, self._constant(weight.T)])

    def _plus(self, rows: str, values: Tensor) -> str:
        return self.graph.add("Add", [rows, self._constant(values)])

    def _slice(self, tokens: str, start: int, end: int) -> str:
        return self.graph.add("Slice", [tokens, *map(self._integers, (start, end, _TOKEN_AXIS))])

    def _transposed(self, values: str, order: list[int]) -> str:
        return self.graph.add("Transpose", [values], {"perm": order})

    def _integers(self, *values: int) -> str:
        return self.graph.constant(np.array(values, np.int64))

    def _constant(self, values: Tensor) -> str:
        return self.graph.constant(values.numpy())
