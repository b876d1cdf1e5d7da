"""Write an `Encoder` as an ONNX graph that passes over its activations as rarely as possible.

In int8, the operators between the products take a third of a small model's time. A traced graph also adds a mask of
zeros to each attention, applies each layer scale on its own, and interpolates the position embeddings in every pass.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np
import onnx

from fedbus.artifacts.encoders.encoder import Affine, Encoder, Floats, Layer, Transformer
from fedbus.artifacts.engines.graph_builder import GraphBuilder
from fedbus.artifacts.engines.sessions import open_derived
from fedbus.artifacts.graph_names import FEATURES, INPUTS
from fedbus.artifacts.quantize import quantized

_OPSET = 20
_TOKEN_AXIS = 0
"""Activations are [tokens, n, width]. onnxruntime then multiplies those of each attention head without a copy."""


class Graph(NamedTuple):
    """A graph in float32. Its matrices are further inputs, because copying them into it would take seconds."""

    model: onnx.ModelProto
    matrices: dict[str, Floats]

    def run(self, batches: Iterable[Floats], threads: int) -> Floats:
        """Return the features of all batches of inputs."""
        session = open_derived(self.model.SerializeToString(), threads)
        return np.concatenate([session.run(None, {INPUTS: batch, **self.matrices})[0] for batch in batches])


def encoder_graph(encoder: Encoder, image_shape: Sequence[int]) -> Graph:
    """Return the graph from images [n, *image_shape] to their features."""
    writer = _Writer(encoder)
    return writer.finished(["batch", *image_shape], writer.image_features(encoder))


def int8_prefix(encoder: Encoder, image_shape: Sequence[int]) -> bytes:
    """Return the file of `encoder_graph` with its products in int8."""
    # GELU is faster than its approximation with tanh, and differs by less than 0.0005, far less than int8 rounds.
    model, matrices = encoder_graph(replace(encoder, tanh_gelu=False), image_shape)
    content: bytes = quantized(model, "int8", weights=matrices).SerializeToString()
    return content


def text_graph(transformer: Transformer, head: Affine) -> Graph:
    """Return the graph from embedded tokens [tokens, n, width] to the head's outputs for the last token."""
    writer = _Writer(transformer)
    return writer.finished([len(transformer.positions), "batch", transformer.width], writer.text_features(head))


class _Writer:
    """Adds layers to a graph. Methods take and return the names of values."""

    def __init__(self, transformer: Transformer) -> None:
        self._transformer = transformer
        self._head_width = transformer.width // transformer.heads
        self._matrices: dict[str, Floats] = {}
        self.graph = GraphBuilder({}, _OPSET)

    def finished(self, input_shape: Sequence[int | str], features: str) -> Graph:
        """Return the graph with this input and this output."""
        shapes: Mapping[str, Sequence[int]] = {name: matrix.shape for name, matrix in self._matrices.items()}
        return Graph(self.graph.model({INPUTS: input_shape, **shapes}, {FEATURES: features}), self._matrices)

    def image_features(self, encoder: Encoder) -> str:
        """Add a whole image encoder."""
        tokens = self._embedded(encoder)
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

    def text_features(self, head: Affine) -> str:
        """Add a whole text encoder."""
        transformer = self._transformer
        tokens = self._plus(INPUTS, transformer.positions[:, None])
        *layers, last_layer = transformer.layers
        for layer in layers:
            tokens = self._layer(layer, tokens)
        last = self._layer(last_layer, tokens, only=len(transformer.positions) - 1)
        assert transformer.norm is not None
        return self.graph.reshape(self._linear(head, self._norm(transformer.norm, last)), [-1, len(head.bias)])

    def _embedded(self, encoder: Encoder) -> str:
        """Add the tokens of the patches and their positions."""
        patches = encoder.patches
        maps = self.graph.add("Conv", [INPUTS, self.graph.constant(patches)], {"strides": list(patches.shape[2:])})
        rows = self._transposed(self.graph.reshape(maps, [0, 0, -1]), [2, 0, 1])
        if encoder.has_class_token:
            # Pad takes the counts before each of the three axes, and then those after them.
            rows = self.graph.add("Pad", [rows, self._integers(1, 0, 0, 0, 0, 0)])
        return self._plus(rows, encoder.positions[:, None])

    def _layer(self, layer: Layer, tokens: str, *, only: int | None = None) -> str:
        """Add a layer that returns all tokens, or `only` the one with this index."""
        normed = asking = self._norm(layer.attention_norm, tokens)
        if only is not None:
            tokens, asking = (self._slice(rows, only, only + 1) for rows in (tokens, normed))
        change = self._attention(layer, self._linear(self._queries(layer), asking), normed)
        return self._with_mlp(layer, self.graph.add("Add", [tokens, change]))

    def _pooled(self, layer: Layer, tokens: str) -> str:
        """Add the layer that has one query."""
        normed = self._norm(layer.attention_norm, tokens)
        query = self._linear(self._queries(layer), self._slice(normed, 0, 1))
        return self._with_mlp(layer, self._attention(layer, query, normed))

    def _queries(self, layer: Layer) -> Affine:
        """Return the linear layer of the queries, with the scale of the attention's scores."""
        return Affine(*(values / np.float32(math.sqrt(self._head_width)) for values in layer.queries))

    def _attention(self, layer: Layer, queries: str, normed: str) -> str:
        """Add the attention of queries that are scaled already."""

        def by_head(rows: str, order: list[int]) -> str:
            return self._transposed(self.graph.reshape(rows, [0, -1, self._head_width]), order)

        # The bias of the keys adds the same to all scores of a query, which the softmax ignores.
        keys = self._product(layer.keys.weight, normed)
        scores = self.graph.add("MatMul", [by_head(queries, [1, 0, 2]), by_head(keys, [1, 2, 0])])
        # A query's weights add up to 1, so the bias of the values can join that of the next product.
        values = self._product(layer.values.weight, normed)
        out = Affine(layer.out.weight, layer.out.of(layer.values.bias))
        mixed = self.graph.add("MatMul", [self.graph.add("Softmax", [scores]), by_head(values, [1, 0, 2])])
        rows = self.graph.reshape(self._transposed(mixed, [1, 0, 2]), [0, -1, self._transformer.width])
        return self._linear(out, rows)

    def _with_mlp(self, layer: Layer, tokens: str) -> str:
        approximation = {"approximate": "tanh"} if self._transformer.tanh_gelu else None
        hidden = self.graph.add("Gelu", [self._linear(layer.up, self._norm(layer.mlp_norm, tokens))], approximation)
        return self.graph.add("Add", [tokens, self._linear(layer.down, hidden)])

    def _norm(self, norm: Affine, rows: str) -> str:
        epsilon = {"epsilon": self._transformer.epsilon}
        return self.graph.add("LayerNormalization", [rows, *map(self.graph.constant, norm)], epsilon)

    def _linear(self, linear: Affine, rows: str) -> str:
        return self._plus(self._product(linear.weight, rows), linear.bias)

    def _product(self, weight: Floats, rows: str) -> str:
        name = f"matrix_{len(self._matrices)}"
        self._matrices[name] = weight
        return self.graph.add("MatMul", [rows, self._transposed(name, [1, 0])])

    def _plus(self, rows: str, values: Floats) -> str:
        return self.graph.add("Add", [rows, self.graph.constant(values)])

    def _slice(self, tokens: str, start: int, end: int) -> str:
        return self.graph.add("Slice", [tokens, *map(self._integers, (start, end, _TOKEN_AXIS))])

    def _transposed(self, values: str, order: list[int]) -> str:
        return self.graph.add("Transpose", [values], {"perm": order})

    def _integers(self, *values: int) -> str:
        return self.graph.constant(np.array(values, np.int64))
