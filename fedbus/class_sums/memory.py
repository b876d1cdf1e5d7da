"""Remember all class sums of a run. This is its server state, from which each model follows.

Recent parts are stored separately, so that the operator can take a round or a visitor out again. Older ones are
*merged* into one total. The solver also needs the Gram matrix of the features, to which a part adds its mean.
"""

from __future__ import annotations

import io
import math
from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape, lengths_of, unit_rows
from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.agents.core.schemas.class_sums import HeadCounts, Removal
from fedbus.bus.errors import ObjectCorruptError
from fedbus.class_sums.discriminant import FOR_PROBABILITIES, solve_head
from fedbus.class_sums.gate import doubted
from fedbus.class_sums.parts import Parts, means_of, part_type, parts_of, sender_of, total_of

MAX_PARTS = 4_000
"""Most parts that are stored separately. With the encoder MiniLM, the state then stays below 15 MB."""
_TRUSTED_ROUND = 0
"""The round of the parts that the operator's examples make."""


@dataclass(frozen=True)
class HeadMemory:
    """What the server knows about the examples of a run.

    Attributes:
        shape: the numbers of classes and of features.
        names: the features of the class names, if the encoder reads texts. Each counts as an example of its class.
        gate: the weights of the head that the trusted examples alone give, if there are any.
        trusted: the number of trusted examples.
        parts: a structured array with a record for each recent part, in the order of their rounds.
        merged: the total of all other sums that count, with its Gram matrix.
        merged_vectors: the number of vectors in that matrix, each an example or the mean of a part.
        merged_examples: the number of examples in ``merged``. Its own counts add the parts' weights, which can be less.
        merged_doubts: the number of doubted examples that were dropped when their rounds were merged.
        first_removable: the first round of which nothing is merged.
    """

    shape: HeadShape
    parts: Parts
    names: Floats | None = None
    gate: Floats | None = None
    merged: ClassSums | None = None
    # ``read`` passes the following fields by position, in the order in which ``to_bytes`` writes them.
    trusted: int = 0
    merged_vectors: int = 0
    merged_examples: int = 0
    merged_doubts: int = 0
    first_removable: int = 1

    @classmethod
    def first(cls, shape: HeadShape, names: Floats | None = None) -> HeadMemory:
        """Return the memory of a run without any example."""
        return cls(shape, np.zeros(0, part_type(shape.features)), names)

    def with_trusted(self, features: Floats, labels: Integers) -> HeadMemory:
        """Return the first memory with the operator's examples, which from now on gate all new parts."""
        # Each example becomes a part of its own, so that the Gram matrix has their true scatter.
        singles = (
            ClassSums.of([row], [label], self.shape.classes) for row, label in zip(features, labels, strict=True)
        )
        parts = np.concatenate([parts_of(sums, _TRUSTED_ROUND) for sums in singles])
        started = replace(self, parts=parts, trusted=len(parts))
        weights, _ = started._solved()
        return replace(started, gate=weights)

    def with_parts(self, parts: Parts) -> HeadMemory:
        """Return the memory with the parts of a new round. Those that the gate doubts do not count."""
        if self.gate is not None:
            parts = parts.copy()
            parts["is_doubted"] = doubted(self.gate, means_of(parts), parts["label"].astype(np.int64))
        return replace(self, parts=np.concatenate([self.parts, parts]))._within_limit()

    def with_total(self, total: ClassSums, number: int) -> HeadMemory:
        """Return the memory with a round's sums that include a Gram matrix, as users with many examples send them.

        They are merged at once, so they pass no gate and cannot be taken out.
        """
        return self._with_merged(total, number, vectors=total.examples, examples=total.examples)

    def without(self, removal: Removal) -> HeadMemory:
        """Return the memory without the parts of some rounds or visitors."""
        senders = np.array([sender_of(visitor) for visitor in removal.visitors], np.uint64)
        is_named = np.isin(self.parts["round"], removal.rounds) | np.isin(self.parts["sender"], senders)
        is_trusted = self.parts["round"] == _TRUSTED_ROUND
        return replace(self, parts=self.parts[is_trusted | ~is_named])

    def for_new_run(self) -> HeadMemory:
        """Return the memory with the same examples, for a run that counts its rounds from 1 again."""
        return self._with_parts_merged(self.parts["round"] != _TRUSTED_ROUND, last=0)

    def model(self, parameters: int, *, may_have_weights: bool = False) -> NDArray[np.float32]:
        """Return the head as this many trainable parameters.

        Args:
            may_have_weights: whether counts with fractions come from a labeller's probabilities.

        Raises:
            SingularError: a Gram matrix does not belong to its sums.
        """
        weights, length = self._solved(may_have_weights=may_have_weights)
        return as_parameters(weights / length, parameters)

    @property
    def counts(self) -> HeadCounts:
        """The numbers of examples for events."""
        examples = _examples_in(_accepted(self.parts)) + self.merged_examples
        return HeadCounts(
            answers=examples - self.trusted,
            trusted=self.trusted,
            doubted=self.merged_doubts + _doubts_in(self.parts),
            first_removable=self.first_removable,
        )

    @property
    def classes_without_examples(self) -> tuple[int, ...]:
        """Their indices. This is much quicker than ``total``, which computes a Gram matrix."""
        has_examples = np.zeros(self.shape.classes, np.bool_) if self.merged is None else self.merged.counts > 0
        has_examples[self.parts["label"][~self.parts["is_doubted"]]] = True
        return tuple(np.flatnonzero(~has_examples).tolist())

    @property
    def total(self) -> ClassSums:
        """The sums of all examples that count."""
        total = total_of(_accepted(self.parts), self.shape.classes)
        return total if self.merged is None else total + self.merged

    def _solved(self, *, may_have_weights: bool = False) -> tuple[Floats, float]:
        """Return the head's weights for normalised features, and the typical L2 norm of the encoder's raw features.

        The model gets raw features, so ``model`` divides by that norm. It is the median norm of the class names if
        there are any, and else the typical norm that came with the sums.
        """
        total = self.total
        accepted = _accepted(self.parts)
        vectors = len(accepted) + self.merged_vectors
        if self.names is not None:
            return solve_head(total, vectors, unit_rows(self.names)), float(np.median(lengths_of(self.names)))
        if total.examples == 0:
            return np.zeros(self.shape), 1.0
        # Features are scaled to length 1 before they are summed. ``length`` is the sum of their lengths before that.
        length = total.length / float(total.counts.sum())
        if may_have_weights and (total.counts % 1).any():
            # Most parts have only a small fraction of an example.
            vectors = self.merged_vectors + math.ceil(math.fsum(np.minimum(accepted["weight"], 1)))
            return solve_head(total, vectors, None, FOR_PROBABILITIES), length
        return solve_head(total, vectors, None), length

    def _within_limit(self) -> HeadMemory:
        """Merge as many of the oldest rounds as necessary."""
        if len(self.parts) <= MAX_PARTS:
            return self
        # The newest part beyond the limit decides the last round to merge, because rounds are merged whole.
        last = int(self.parts["round"][-MAX_PARTS - 1])
        return self._with_parts_merged(self.parts["round"] <= last, last)

    def _with_parts_merged(self, is_old: NDArray[np.bool_], last: int) -> HeadMemory:
        """Return the memory with these parts in its total. Only rounds after ``last`` can then be taken out."""
        old = self.parts[is_old]
        rest = replace(self, parts=self.parts[~is_old], merged_doubts=self.merged_doubts + _doubts_in(old))
        accepted = _accepted(old)
        total = total_of(accepted, self.shape.classes)
        return rest._with_merged(total, last, vectors=len(accepted), examples=_examples_in(accepted))

    def _with_merged(self, sums: ClassSums, number: int, *, vectors: int, examples: int) -> HeadMemory:
        """Return the memory with ``sums`` in its total. No round up to ``number`` can be taken out afterwards."""
        merged = sums if self.merged is None else self.merged + sums
        return replace(
            self,
            merged=merged,
            merged_vectors=self.merged_vectors + vectors,
            merged_examples=self.merged_examples + examples,
            first_removable=number + 1,
        )

    def to_bytes(self) -> bytes:
        """Return five arrays, each after its size in bytes as a uint64. All numbers are little-endian.

        The arrays are the shape and the counts (int64), the records of the parts, and then ``names``, ``gate`` and
        ``merged`` (float64, empty for None). Zeros pad the end to a multiple of 4, which recorded digests include.
        """
        of_merged = (self.merged_vectors, self.merged_examples, self.merged_doubts)
        numbers = (*self.shape, self.trusted, *of_merged, self.first_removable)
        matrices = (self.names, self.gate, self.merged.values() if self.merged else None)
        arrays = [np.array(numbers, "<i8").tobytes(), self.parts.tobytes()]
        arrays += [b"" if matrix is None else matrix.astype("<f8").tobytes() for matrix in matrices]
        data = b"".join(len(array).to_bytes(8, "little") + array for array in arrays)
        return data + bytes(-len(data) % 4)

    @classmethod
    def read(cls, data: bytes) -> HeadMemory:
        """Return the memory that ``to_bytes`` has written. Raise ObjectCorruptError for other bytes."""
        file = io.BytesIO(data)

        def next_array() -> bytes:
            return file.read(int.from_bytes(file.read(8), "little"))

        try:
            classes, features, *counts = np.frombuffer(next_array(), "<i8").tolist()
            shape = HeadShape(classes, features)
            parts = np.frombuffer(next_array(), part_type(features))
            names, gate, merged = (np.frombuffer(next_array(), "<f8") for _ in range(3))
            return cls(
                shape,
                parts,
                names.reshape(shape) if names.size else None,
                gate.reshape(shape) if gate.size else None,
                ClassSums.read(merged, shape) if merged.size else None,
                *counts,
            )
        except (OverflowError, TypeError, ValueError) as error:
            raise ObjectCorruptError(f"the server state has no class sums: {error}") from None


def weighted_head(features: Floats, weights: Floats) -> Floats:
    """Return the head [classes, features] that a run solves from examples with these weights [examples, classes]."""
    shape = HeadShape(weights.shape[1], features.shape[1])
    memory = HeadMemory.first(shape).with_total(ClassSums.weighted(features, weights, with_gram=True), 1)
    return memory.model(shape.classes * shape.features, may_have_weights=True).reshape(shape).astype(np.float64)


def as_parameters(weights: Floats, parameters: int) -> NDArray[np.float32]:
    """Return a head as this many trainable parameters: its weights, and zeros for any biases."""
    model = np.zeros(parameters, np.float32)
    # Adding to zeros, unlike assigning, turns -0.0 into 0.0, so that equal models have equal bytes.
    model[: weights.size] += weights.ravel()
    return model


def _accepted(parts: Parts) -> Parts:
    return parts.compress(~parts["is_doubted"])


def _examples_in(parts: Parts) -> int:
    return int(parts["count"].sum())


def _doubts_in(parts: Parts) -> int:
    return _examples_in(parts[parts["is_doubted"]])
