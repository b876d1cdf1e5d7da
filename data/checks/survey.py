"""Give the data checks one view of prepared examples, whether they came from tables, arrays, texts or images."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.checks.amounts import are_amounts
from fedbus.data.examples import Examples
from fedbus.data.preparing.options import Preparation, SourceOptions
from fedbus.data.split_defaults import HELD_OUT_SHARE
from fedbus.data.tables.content import Content
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.series import series_of
from fedbus.data.tables.spellings import words_of
from fedbus.data.tables.table import Cells, Table
from fedbus.data.tables.useless_columns import has_time_name, may_be_time

Numbers = NDArray[np.float64]
Indices = NDArray[np.int64]
Mask = NDArray[np.bool]
SAMPLE = 2_000
"""Examples that a check looks at, so that it takes little time beside the preparation."""
_SAMPLE_ONE_IN = 25
"""The sample grows with large data, so that it still contains several examples of one person."""
MIN_PAIRS = 15
"""Fewest pairs from which a check concludes anything. Fewer often agree by chance."""
_MIN_EXPECTED_DIFFERENCES = 5
"""Fewest pairs that chance must give different classes. Pairs that nearly all have one class would agree anyway."""
_USUAL_QUANTILES = (0.01, 0.99)
"""A regression target is clipped to these quantiles. Two outliers in one pair would otherwise seem to explain much."""
_MAX_CATEGORY_VALUES = 10
"""Numbers with up to this many distinct values, such as ratings, count as categories. Others are measurements."""

# These limits keep the check of wide data fast.
_MAX_COLUMNS = 200
"""Most numeric inputs that are checked one by one."""
_MAX_SERIES = 8
"""Most inputs that are checked among those with numbered names, such as pixel0, pixel1 and so on."""
_MAX_LEFT_OUT = 64
"""Most checked columns that are not inputs."""
_SKETCH = 64
"""Most input values by which two examples are compared."""
_PROBES = 200
"""Most pairs, or examples, of which many inputs are compared at once."""

_SECOND_SOURCE = 1 << 40
"""Added to the rows of a second source, so that they come after all rows of the first."""


def numbered(items: Sequence[Any]) -> tuple[Indices, list[Any]]:
    """Return the index of each item among the distinct items, and the distinct items in order of appearance."""
    index = {item: number for number, item in enumerate(dict.fromkeys(items))}
    return np.fromiter(map(index.__getitem__, items), np.int64, len(items)), list(index)


def adjacent(order: Indices) -> Indices:
    """Return the pairs [n - 1, 2] of examples that follow each other."""
    return np.column_stack([order[:-1], order[1:]])


def chance_margin(pairs: int) -> float:
    """Return the share of the label that this many pairs can explain by chance: about two standard errors."""
    return float(2 / np.sqrt(pairs))


def typical_distance(distances: Numbers) -> float:
    """Return the median of the sorted `Survey.distances`.

    A single input gives 1, which means "not alike". Its small distance may only show that the file is sorted by it.
    """
    return float(distances[len(distances) // 2]) if len(distances) > 1 else 1


class ValueCounts(NamedTuple):
    """Distinct values in ascending order, with the count of each."""

    values: Numbers
    counts: Indices


class _Location(NamedTuple):
    """Where a value is in the source: its column, and its position if the cells of that column are arrays."""

    column: str
    position: int | None = None

    @property
    def name(self) -> str:
        return self.column if self.position is None else f"{self.column}[{self.position}]"


class Neighbours(NamedTuple):
    """Pairs of examples that are adjacent when sorted by a column: all, those with equal values, and the others."""

    all: Indices
    equal: Indices
    unequal: Indices


@dataclass(eq=False)
class Column:
    """A column of the source, or one position of an array.

    Attributes:
        content: the parsed column for all rows of the table.
        values: each example's numeric value, or the index of its word, with infinity for a missing value.
        left_out: why the model does not get this column, or an empty text for an input.
    """

    survey: Survey
    name: str
    content: Content
    values: Numbers
    left_out: str

    @cached_property
    def neighbours(self) -> Neighbours:
        """The neighbours in the sample. Words have no order, so `all` has only their equal pairs."""
        sample = self.survey.sample
        order = sample[np.argsort(self.values[sample], kind="stable")]
        # A model can learn from the missing values of an input, so they count as a value. In a left-out column, they
        # are skipped.
        if self.left_out:
            order = order[np.isfinite(self.values[order])]
        pairs = adjacent(order)
        values = self.values[order]
        same = values[1:] == values[:-1]
        equal = pairs.compress(same, axis=0)
        unequal = pairs.compress(~same, axis=0)
        return Neighbours(all=equal if self.content.kind == "words" else pairs, equal=equal, unequal=unequal)

    @cached_property
    def tally(self) -> ValueCounts:
        """The distinct values in the sample, without missing values."""
        values = self.values[self.survey.sample]
        return ValueCounts(*np.unique(values[np.isfinite(values)], return_counts=True))

    @property
    def distinct(self) -> int:
        """Number of distinct values in the sample."""
        return len(self.tally.values)

    @property
    def has_usual_value(self) -> bool:
        """Whether more than half of the sample has one value."""
        return bool(2 * self.tally.counts.max(initial=0) > len(self.survey.sample))

    @property
    def is_in_array(self) -> bool:
        """Whether it is one position of an array. Options such as `--without` can name only whole columns."""
        return self.content.numbers.ndim > 1

    @property
    def is_measurement(self) -> bool:
        """Whether it has too many distinct numbers to be a category."""
        return self.content.kind == "number" and self.distinct > _MAX_CATEGORY_VALUES

    @cached_property
    def explained(self) -> float:
        """Share of the label's variation that this column explains alone."""
        # Different categories are not alike just because they are adjacent, so only equal ones are paired.
        if self.distinct <= _MAX_CATEGORY_VALUES:
            return self.survey.explained(self.neighbours.equal)
        return self.survey.explained(self.neighbours.all)

    @cached_property
    def is_date(self) -> bool:
        """Whether it has dates or Unix times."""
        if self.content.kind == "date":
            return True
        return self.distinct > 0 and may_be_time(Content(self.content.kind, self.tally.values))

    @cached_property
    def is_time(self) -> bool:
        """Whether its values or its name suggest times."""
        return self.is_date or has_time_name(self.name)


class Survey:
    """The training examples followed by the held-out ones, indexed as one sequence.

    Attributes:
        parts: the training examples, and then the held-out ones if there are any.
        origin: the table that the training examples were read from, if any.
        schema: the encoding of that table's columns, if these are the model's inputs.
        entries: the source, label and user of each example.
        is_held_out: whether each example is held out.
        new_split: arguments that a check must add when it advises another way to split, because that works only with
            a fraction for `--held-out`. It is empty if the user has passed such a fraction already.
        has_amounts: whether labels that were taken for classes seem to be amounts, such as ages. They are then checked
            as a regression target.
        labels: the target of each example, or the index of its class in `classes`.
        label: name of the label for messages.
        shuffled: the indices of all examples, in a random order that is the same each time.
        sample: the beginning of `shuffled`.
    """

    def __init__(self, parts: Sequence[Examples], options: SourceOptions) -> None:
        self.parts = parts
        self.options = options
        self.origin = parts[0].origin
        self.schema = parts[0].table
        self.entries = [entry for part in parts for entry in part.entries]

        self.is_held_out = np.arange(len(self.entries)) >= len(parts[0])
        is_fraction = isinstance(options, Preparation) and isinstance(options.held_out, float)
        self.new_split = () if is_fraction else ("--held-out", str(HELD_OUT_SHARE))

        class_ids, self.classes = numbered([entry.label or "" for entry in self.entries])
        label_type = self.schema.label.type if self.schema else None
        # With `--predict`, the user has chosen between classes and a regression target.
        classes_are_guessed = label_type == "classes" and not options.predict
        self.has_amounts = classes_are_guessed and are_amounts(self.classes, np.bincount(class_ids))
        self.is_continuous = label_type == "quantity" or self.has_amounts
        # Labels are stored as texts. For a regression, `classes` therefore has its distinct numbers, as texts.
        self.labels: NDArray[Any] = np.array(self.classes, float)[class_ids] if self.is_continuous else class_ids
        self.label = self.origin.label if self.origin and self.origin.label else "the label"

        self.shuffled = np.random.default_rng(1).permutation(len(self.entries))
        self.sample = self.shuffled[: max(SAMPLE, len(self.entries) // _SAMPLE_ONE_IN)]

    @property
    def held_out_sample(self) -> Indices:
        """The held-out examples in the sample."""
        return self.sample[self.is_held_out[self.sample]]

    @property
    def has_images(self) -> bool:
        """Whether the examples are images."""
        return self.parts[0].form.name == "images"

    def examples(self, indices: Indices) -> NDArray[Any]:
        """Return the values that a model gets for some examples, from whichever part has them."""
        training = self.parts[0].values
        held_out = self.parts[-1].values
        is_held_out = self.is_held_out[indices]
        # The first training example is a placeholder for the held-out ones, which the next line fills in.
        values = training[np.where(is_held_out, 0, indices)]
        values[is_held_out] = held_out[indices[is_held_out] - len(training)]
        return values

    def by_label(self, indices: Indices) -> Indices:
        """Sort examples by their label."""
        return indices[np.argsort(self.labels[indices], kind="stable")]

    def explained(self, pairs: Indices) -> float:
        """Return 1 if both examples of each pair have the same label, and about 0 if they differ as by chance.

        For a regression, this estimates R². For classes, it is Scott's pi.
        """
        if len(pairs) < MIN_PAIRS:
            return 0.0
        labels = self.labels[pairs]
        if self.is_continuous:
            labels = labels.clip(*self._usual_range)
            differing = np.square(labels[:, 0] - labels[:, 1]).mean()
            # Two independent labels have this mean squared difference.
            chance = 2 * labels.var()
        else:
            differing = np.count_nonzero(labels[:, 0] != labels[:, 1]) / len(pairs)
            # Two independent labels differ with this probability.
            chance = 1 - np.square(np.bincount(labels.ravel()) / labels.size).sum()
            if chance * len(pairs) < _MIN_EXPECTED_DIFFERENCES:
                return 0.0
        return float(1 - differing / chance) if chance > 0 else 0.0

    @cached_property
    def _usual_range(self) -> tuple[float, float]:
        """The range of a regression target without its outliers."""
        low, high = np.quantile(self.labels[self.sample], _USUAL_QUANTILES)
        return (low, high) if low < high else (-np.inf, np.inf)

    def distances(self, pairs: Indices, others: Indices, *, without: Sequence[Column] = ()) -> Numbers:
        """Return how much each measured input differs within `pairs`, as a multiple of its difference within `others`.

        The result is in ascending order. Categories do not count, because sorting a file makes them equal too.
        Images are compared by some of their pixels. If there is nothing to compare, the result is a single 1.
        """
        measurements = [column for column in self.inputs[:_SKETCH] if column.is_measurement]
        columns = [column for column in measurements if column not in without]
        can_compare = bool(columns) or self.has_images
        if not (can_compare and len(pairs) and len(others)):
            return np.ones(1)
        near = self._mean_differences(pairs, columns)
        far = self._mean_differences(others, columns)
        return np.sort(near[far > 0] / far[far > 0]) if far.any() else np.ones(1)

    def _mean_differences(self, pairs: Indices, columns: Sequence[Column]) -> Numbers:
        """Return the mean absolute difference within pairs for each column, or without columns, for some pixels."""
        # After `ravel`, the two examples of each pair are at an even index and the odd one after it.
        stride = len(pairs) // _PROBES + 1
        chosen = pairs[::stride].ravel()
        if columns:
            values = np.array([column.values[chosen] for column in columns]).T
        else:
            values = sketch_of(self.examples(chosen))
        values = np.where(np.isfinite(values), values, 0.0)
        return np.asarray(np.abs(values[::2] - values[1::2]).mean(axis=0))

    @cached_property
    def positions(self) -> Indices:
        """The position of each example in its source: its row, or the rank of its file's name."""
        origins = [part.origin for part in self.parts if part.origin]
        if len(origins) < len(self.parts):
            # Without a table, sort the examples by their files. `argsort` turns that order into ranks.
            sources = [entry.source for entry in self.entries]
            return np.argsort(sorted(range(len(sources)), key=sources.__getitem__))
        first = origins[0].contents.table
        rows_by_part = []
        for origin in origins:
            table = origin.contents.table
            if table.source == first.source and not table.files:
                # The part comes from the same single file as the first one. But the file may have been split into two
                # tables, whose `rows` both begin at 0. So use the row numbers of the file.
                rows_by_part.append(table.row_numbers[origin.rows])
            elif table is first:
                # The parts share one table object. It was stacked from several `files`, whose row numbers repeat.
                rows_by_part.append(origin.rows)
            else:
                # The held-out examples have a separate source.
                rows_by_part.append(origin.rows + _SECOND_SOURCE)
        return np.concatenate(rows_by_part)

    @cached_property
    def inputs(self) -> list[Column]:
        """The columns that a model gets."""
        return [column for column in self.columns if not column.left_out]

    @cached_property
    def columns(self) -> list[Column]:
        """The columns of the source's table that are checked. Those with a special role, such as the label, are not."""
        if self.origin is None:
            return []
        contents = self.origin.contents
        reasons = self._reasons_to_leave_out(self.origin)
        left_out = [name for name, reason in reasons.items() if reason]
        other_locations = [_Location(name) for name in left_out if _is_worth_reading(contents.table, name)]
        columns = []
        for location in (*self._checked_inputs(), *other_locations[:_MAX_LEFT_OUT]):
            values = self._values(location)
            if len(values):
                columns.append(Column(self, location.name, contents[location.column], values, reasons[location.column]))
        return columns

    def column(self, name: str) -> Column | None:
        """Return any column of the source's table, such as the label, or None if a part lacks it."""
        values = self._values(_Location(name))
        if self.origin is None or not len(values):
            return None
        return Column(self, name, self.origin.contents[name], values, left_out="")

    def _reasons_to_leave_out(self, origin: Origin) -> dict[str, str]:
        """Return `Column.left_out` for each column that has no special role.

        Special are the label, the texts or images (`subject`), the users, and further outcomes, such as an event.
        """
        table = origin.contents.table
        outcomes = [column.name for column in self.schema.further_outcomes.values()] if self.schema else []
        with_role = (origin.label, origin.subject, self.options.user or table.user, *outcomes)
        # Without a schema, as for texts and images, no such column is an input. A schema gives the exact reasons, and
        # its inputs get the empty reason.
        reasons = {name: "no input" for name in table.columns if name not in with_role}
        if self.schema:
            reasons |= {column.name: column.reason for column in self.schema.left_out if column.name in reasons}
            reasons |= {column.name: "" for column in self.schema.columns}
        return reasons

    def _checked_inputs(self) -> Iterator[_Location]:
        """Yield the inputs, categories first. If there are too many numbers, yield those that follow the label best."""
        if self.schema is None:
            return
        numbers: list[_Location] = []
        for column in self.schema.columns:
            if column.type == "category":
                yield _Location(column.name)
            elif column.type == "number" and column.width > 1:
                numbers += [_Location(column.name, position) for position in range(column.width)]
            else:
                numbers.append(_Location(column.name))
        locations = {location.name: location for location in numbers}
        series = {name for group in series_of(locations).values() for name in group}
        names = list(locations)
        if series or len(names) > _MAX_COLUMNS:
            names.sort(key=self._noise_by_input().__getitem__)
        yield from [locations[name] for name in names if name not in series][:_MAX_COLUMNS]
        yield from [locations[name] for name in names if name in series][:_MAX_SERIES]

    def _noise_by_input(self) -> dict[str, float]:
        """Return how much each input varies between examples with similar labels, relative to its whole variance."""
        values = self.examples(self.by_label(self.sample[:_PROBES])).astype(float)
        between_neighbours = np.square(np.diff(values, axis=0)).mean(axis=0)
        # The two small terms give a constant input a large ratio, so that it ranks last.
        noise = (between_neighbours + 1e-9) / (values.var(axis=0) + 1e-12)
        return dict(zip(self.parts[0].columns, noise.tolist(), strict=True))

    def _values(self, location: _Location) -> Numbers:
        """Return `Column.values` for all parts, or an empty array if a part lacks the column."""
        earlier_words: Sequence[Any] = ()
        by_part = []
        contents = None
        for part in self.parts:
            origin = part.origin
            if origin is None or location.column not in origin.contents.table.columns:
                return np.empty(0)
            # Parts from one table share the same `contents` object. `numbers`, which has a value for each row of the
            # table, is then still valid from the previous part.
            if origin.contents is not contents:
                contents = origin.contents
                content = contents[location.column]
                if content.kind == "words" and content.cells:
                    numbers = _word_indices(content.cells, earlier_words)
                    earlier_words = content.cells.values
                else:
                    numbers = content.numbers.reshape(content.rows, -1)[:, location.position or 0]
            by_part.append(numbers[origin.rows])
        values = np.concatenate(by_part, dtype=float)
        values[np.isnan(values)] = np.inf
        return values


def _word_indices(cells: Cells, earlier_words: Sequence[Any]) -> Numbers:
    """Return the index of each row's word. A word that an earlier table has too keeps its index from there."""
    if not earlier_words:
        return cells.spread(np.arange(len(cells.values), dtype=float))
    indices, _ = numbered([*earlier_words, *cells.values])
    return cells.spread(indices[len(earlier_words) :].astype(float))


def _is_worth_reading(table: Table, name: str) -> bool:
    """Return whether a left-out column may show something. Ids that never recur do not, and are slow to read."""
    has_array_cells = table.columns[name].shape != (len(table),)
    if has_array_cells:
        return False
    if not words_of(name).endswith("id"):
        return True
    cells = table.cells(name)
    return not isinstance(cells, Cells) or len(cells.values) != cells.filled


def sketch_of(examples: NDArray[Any]) -> NDArray[Any]:
    """Return some values of each example, [n, at most 64]. They are the same ones for all examples of a shape."""
    flat = examples.reshape(len(examples), -1)
    if flat.shape[1] <= _SKETCH:
        return flat
    return flat.take(np.sort(np.random.default_rng(0).choice(flat.shape[1], _SKETCH, replace=False)), axis=1)
