"""Convert the model of a fit into an ONNX graph.

The graph takes encoded rows, float32 [n, positions]. A numeric column has one *position*, with the unscaled value, or
NaN for a missing value. A column of words has a position for each category (one-hot).

Each term of the model is a sum of *pieces* of the form ``slope * clip(value, low, high)``. So the whole graph is one
gather, one clip and one matrix product, plus a constant and what the missing values add.
"""

from __future__ import annotations

from itertools import pairwise
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from onnx import ModelProto, NodeProto, TensorProto, helper, numpy_helper

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.artifacts.graph_names import INPUTS
from fedbus.artifacts.graphs import IR_VERSION
from fedbus.statistics.fits.basis import Curve, Levels, Slope
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.registry import fit_named

_OPSET = 17


class _Piece(NamedTuple):
    """Adds ``slopes`` [outputs] times the value at a position, after limiting that value."""

    position: int
    slopes: Floats
    low: float = -np.inf
    high: float = np.inf


class _Pieces:
    """A model as a sum of straight pieces.

    Attributes:
        constant: what the model adds to each output, [outputs].
        fillings: the value that replaces a missing value at each position.
        of_missing: what a missing value adds, [positions, outputs].
        is_known: 1 at the position of each category that the model has an estimate for.
    """

    def __init__(self, model: TableModel) -> None:
        assert model.basis is not None
        # The slice of positions of each input column.
        positions = [span for _, span in model.formula.positions()]
        by_output = model.vector.reshape(model.formula.outputs, -1).T
        coefficients = family_of(model.formula).exported(by_output, model.formula)
        self.pieces: list[_Piece] = []
        # Without an intercept, the first coefficients belong to a term.
        self.constant = coefficients[0] * (1.0 if model.basis.has_intercept else 0.0)
        self.fillings = np.zeros(positions[-1].stop)
        self.of_missing = np.zeros((len(self.fillings), len(self.constant)))
        self.is_known = np.zeros((len(self.fillings), 1))
        for term, span in model.basis.spans():
            match term:
                case Slope():
                    self._add_slope(term, coefficients[span.start], positions[term.input].start)
                case Levels():
                    self._add_levels(term, coefficients[span], positions[term.input])
                case Curve():
                    self._add_curve(term, coefficients[span], positions[term.input].start)

    def _add_slope(self, term: Slope, coefficient: Floats, position: int) -> None:
        """Add ``coefficient * (value - centre) / spread``, because the fit has standardised the value."""
        self.pieces.append(_Piece(position, coefficient / term.spread))
        self.constant -= coefficient * term.centre / term.spread

    def _add_levels(self, term: Levels, coefficients: Floats, positions: slice) -> None:
        """Add the effect of each category.

        ``term.levels`` has the indices of the categories with a coefficient. All others have the effect 0, including
        the ``reference``, with which they are compared.
        """
        # The last row is for an empty cell, which sets no position. So its effect goes into the constant, and the piece
        # of each category adds only the difference from it.
        effects = np.zeros((positions.stop - positions.start + 1, len(self.constant)))
        effects[list(term.levels)] = coefficients
        self.constant += effects[-1]
        for level, effect in enumerate(effects[:-1]):
            self.pieces.append(_Piece(positions.start + level, effect - effects[-1]))
            self.is_known[positions.start + level] = level in (term.reference, *term.levels)

    def _add_curve(self, term: Curve, heights: Floats, position: int) -> None:
        """Add a curve from its heights at the knots. With a flag for missing values, the last row is its effect."""
        # A missing value counts as the median knot, whose index is ``term.median``.
        self.fillings[position] = term.knots[term.median]
        self.of_missing[position] = heights[-1] * (1.0 if term.has_flag else 0.0)
        # Limits of 1 make this piece a constant: the height at the first knot.
        self.pieces.append(_Piece(position, heights[0], 1.0, 1.0))
        # Each segment adds ``slopes * (clip(value, low, high) - low)``: nothing below it, and its whole rise above it.
        for index, (low, high) in enumerate(pairwise(term.knots)):
            slopes = (heights[index + 1] - heights[index]) / (high - low)
            self.pieces.append(_Piece(position, slopes, low, high))
            self.constant -= slopes * low


class _Nodes:
    """Collects the nodes and the constants of a graph."""

    def __init__(self) -> None:
        self.nodes: list[NodeProto] = []
        self.constants: list[TensorProto] = []

    def add(self, operator: str, *inputs: object, output: str = "", **attributes: Any) -> str:
        """Add a node, and return the name of its output. An input is such a name, or else a constant."""
        names = [operand if isinstance(operand, str) else self._constant(operand) for operand in inputs]
        output = output or f"{operator.lower()}_{len(self.nodes)}"
        self.nodes.append(helper.make_node(operator, names, [output], **attributes))
        return output

    def _constant(self, value: object) -> str:
        name = f"constant_{len(self.constants)}"
        self.constants.append(numpy_helper.from_array(np.asarray(value), name))
        return name


def graph_of(model: TableModel, fillings: NDArray[np.float32] | None = None) -> ModelProto:
    """Return the graph. It computes in float64, because the pieces of a column with large values nearly cancel.

    ``fillings`` are the numbers that had replaced missing values before the fit, with NaN where none had.
    """
    parts = _Pieces(model)
    positions, slopes, lows, highs = zip(*parts.pieces, strict=True)
    graph = _Nodes()
    rows = INPUTS if fillings is None else graph.add("Where", graph.add("IsNaN", INPUTS), fillings, INPUTS)
    is_missing = graph.add("IsNaN", rows)
    missing = graph.add("Cast", is_missing, to=TensorProto.DOUBLE)
    values = graph.add("Where", is_missing, parts.fillings, graph.add("Cast", rows, to=TensorProto.DOUBLE))
    picked = graph.add("Gather", values, positions, axis=1)
    limited = graph.add("Min", graph.add("Max", picked, lows), highs)
    total = graph.add("Sum", graph.add("MatMul", limited, slopes), graph.add("MatMul", missing, parts.of_missing))
    total = graph.add("Add", total, parts.constant)
    if fit_named(model.fit).is_for_estimates:
        # A model for estimates, such as odds ratios, was fitted only on complete rows, so the graph returns NaN for
        # others. ``filled`` counts a row's known categories minus its missing values. Only a complete row reaches the
        # number of columns of words.
        word_columns = sum(bool(variable.levels) for variable in model.formula.inputs)
        filled = graph.add("Sub", graph.add("MatMul", values, parts.is_known), graph.add("ReduceSum", missing, [1]))
        total = graph.add("Where", graph.add("Less", filled, float(word_columns)), np.nan, total)
    shape: list[str | int] = ["n", len(parts.constant)]
    if len(parts.constant) == 1:
        total = graph.add("Squeeze", total, [1])
        shape.pop()
    output = graph.add("Cast", total, to=TensorProto.FLOAT, output=family_of(model.formula).output.name)
    inputs = [helper.make_tensor_value_info(INPUTS, TensorProto.FLOAT, ["n", len(parts.fillings)])]
    outputs = [helper.make_tensor_value_info(output, TensorProto.FLOAT, shape)]
    whole = helper.make_graph(graph.nodes, model.fit, inputs, outputs, graph.constants)
    opsets = [helper.make_opsetid("", _OPSET)]
    return helper.make_model(whole, producer_name="fedbus", ir_version=IR_VERSION, opset_imports=opsets)
