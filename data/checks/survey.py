"""Present examples, labels and split to the checks in one form, and measure how much pairs of examples differ.

Most checks choose pairs, such as neighbours in time or in one column, and compare them with other pairs. This needs no
model, and works alike for classes and quantities.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.examples import Examples
from fedbus.data.findings import Finding
from fedbus.data.preparing.options import HELD_OUT_SHARE, Preparation, SourceOptions
from fedbus.data.tables.content import Content, may_be_time, series_of
from fedbus.data.tables.table import Cells
from fedbus.data.wording import one_line

Numbers = NDArray[np.float64]
Indices = NDArray[np.int64]
SAMPLE = 2_000
"""Examples that a check looks at, or one in 25 if that is more. The split is always judged with all of them."""
MIN_PAIRS = 15
"""Fewest pairs from which a check concludes anything."""
_MAX_COLUMNS, _MAX_SERIES = 200, 8
"""Most named columns that are checked one by one, and most of a long series such as pixels."""
_SKETCH = 64
"""Most input values by which two examples are compared."""
_MEASURED = 10
"""Numbers with more distinct values than this are measurements, and others are like categories."""
_MANY_CLASSES, _WHOLE = 20, re.compile(r"-?[0-9]{1,30}")
_TIME_NAME = re.compile(
    r"\b(t|ts|time|timestamp|date|datetime|year|yr|quarter|datum|jahr|month|week|day|hour|period|step)\b"
)


def finding(kind: str, evidence: str, advice: str, *options: str, doubtful: bool = True) -> Finding:
    """Return a finding whose advice ends with the options, quoted for a shell."""
    advice = f"{advice} {shlex.join(options)}".rstrip()
    return Finding(kind=kind, evidence=one_line(evidence), advice=one_line(advice), options=options, doubtful=doubtful)


def repeated(flag: str, values: Sequence[str]) -> list[str]:
    """Return the arguments that pass an option once for each value."""
    return [part for value in values for part in (flag, value)]


def words_of(name: str) -> str:
    """Return a name such as `followUp_days` as words in lower case."""
    return re.sub(r"[\W_]+|(?<=[a-z])(?=[A-Z])", " ", name).lower().strip()


def numbered(items: Sequence[Any]) -> tuple[Indices, list[Any]]:
    """Return the index of each item among the distinct ones, and these."""
    index = {item: at for at, item in enumerate(dict.fromkeys(items))}
    return np.fromiter(map(index.__getitem__, items), np.int64, len(items)), list(index)


def adjacent(order: Indices) -> Indices:
    """Return the pairs [n - 1, 2] of examples that follow each other."""
    return np.column_stack([order[:-1], order[1:]])


class Neighbours(NamedTuple):
    """Pairs of examples that are adjacent when sorted by a column: all, those with equal values, and the others."""

    all: Indices
    equal: Indices
    unequal: Indices


@dataclass(eq=False)
class Column:
    """A column of the source, or one position of an array.

    Attributes:
        values: the number of each example, or the index of its word, with infinity for a gap.
        left_out: why it is no input, or an empty text.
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
        order = order[np.isfinite(self.values[order])] if self.left_out else order
        pairs, values = adjacent(order), self.values[order]
        same = values[1:] == values[:-1]
        equal = pairs.compress(same, axis=0)
        return Neighbours(equal if self.content.kind == "words" else pairs, equal, pairs.compress(~same, axis=0))

    @cached_property
    def tally(self) -> tuple[Numbers, Indices]:
        """The distinct values in the sample, ascending, and their counts."""
        values = self.values[self.survey.sample]
        return np.unique(values[np.isfinite(values)], return_counts=True)

    @property
    def distinct(self) -> int:
        """Number of distinct values in the sample."""
        return len(self.tally[0])

    @cached_property
    def explained(self) -> float:
        """Share of the label's variation that this column explains alone."""
        return self.survey.explained(self.neighbours.equal if self.distinct <= _MEASURED else self.neighbours.all)

    @cached_property
    def is_date(self) -> bool:
        """Whether it has dates or Unix times."""
        return self.content.kind == "date" or (
            self.distinct > 0 and may_be_time(Content(self.content.kind, self.tally[0]))
        )

    @cached_property
    def is_time(self) -> bool:
        """Whether its values or its name suggest times."""
        return self.is_date or bool(_TIME_NAME.search(words_of(self.name)))


class Survey:
    """The examples of all parts, in one sequence.

    Attributes:
        held: whether each example is held out.
        merging: the option that divides the examples anew, if the parts come from separate sources.
        has_amounts: whether the classes are many numbers of unequal frequency. They are checked as a quantity.
        labels: the quantity of each example, or the index of its class in `classes`.
        sample: indices of random examples, in random order.
        label: name of the label for messages.
    """

    def __init__(self, parts: Sequence[Examples], options: SourceOptions) -> None:
        is_fraction = isinstance(options, Preparation) and isinstance(options.held_out, float)
        self.merging = () if is_fraction else ("--held-out", str(HELD_OUT_SHARE))
        self.parts, self.options, self.origin, self.schema = parts, options, parts[0].origin, parts[0].table
        self.entries = [entry for part in parts for entry in part.entries]
        self.held = np.arange(len(self.entries)) >= len(parts[0])
        ids, self.classes = numbered([entry.label or "" for entry in self.entries])
        kind, counts = self.schema and self.schema.label.type, np.bincount(ids)
        self.has_amounts = kind == "classes" and not options.predict and are_amounts(self.classes, counts)
        self.is_quantity = kind == "quantity" or self.has_amounts
        self.labels: NDArray[Any] = np.array(self.classes, float)[ids] if self.is_quantity else ids
        self.label = (self.origin and self.origin.label) or "the label"
        self.shuffled = np.random.default_rng(1).permutation(len(ids))
        self.sample = self.shuffled[: max(SAMPLE, len(ids) // 25)]

    def examples(self, indices: Indices) -> NDArray[Any]:
        """Return the values of some examples."""
        first, last, held = self.parts[0].values, self.parts[-1].values, self.held[indices]
        found = first[np.where(held, 0, indices)]
        found[held] = last[indices[held] - len(first)]
        return found

    def explained(self, pairs: Indices) -> float:
        """Return 1 if both examples of each pair have the same label, and about 0 if they differ as by chance.

        For a quantity, this estimates R². For classes, it is Scott's pi.
        """
        if len(pairs) < MIN_PAIRS:
            return 0.0
        labels = self.labels[pairs]
        if self.is_quantity:
            labels = labels.clip(*self._usual_range)
            differing, chance = np.square(labels[:, 0] - labels[:, 1]).mean(), 2 * labels.var()
        else:
            differing = np.count_nonzero(labels[:, 0] != labels[:, 1]) / len(pairs)
            chance = 1 - np.square(np.bincount(labels.ravel()) / labels.size).sum()
            # Pairs that nearly all have one class would agree anyway.
            chance = chance if chance * len(pairs) >= 5 else 0
        return float(1 - differing / chance) if chance > 0 else 0.0

    @cached_property
    def _usual_range(self) -> tuple[float, float]:
        """The range of a quantity without its outliers. Two of them in one pair would seem to explain much."""
        low, high = np.quantile(self.labels[self.sample], [0.01, 0.99])
        return (low, high) if low < high else (-np.inf, np.inf)

    def distances(self, pairs: Indices, others: Indices, *, without: Sequence[Column] = ()) -> Numbers:
        """Return how much each measured input differs within `pairs`, as a multiple of its difference within `others`.

        The result is in ascending order. Categories do not count, because sorting a file makes them equal too.
        """
        columns = [it for it in self.inputs[:_SKETCH] if it.content.kind == "number" and it.distinct > _MEASURED]
        columns = [column for column in columns if column not in without]

        def differences(pairs: Indices) -> Numbers:
            chosen = pairs[:: len(pairs) // 200 + 1].ravel()
            values = np.array([it.values[chosen] for it in columns]).T if columns else sketch_of(self.examples(chosen))
            values = np.where(np.isfinite(values), values, 0.0)
            return np.asarray(np.abs(values[::2] - values[1::2]).mean(axis=0))

        if not (len(pairs) and len(others) and (columns or self.parts[0].form.name == "images")):
            return np.ones(1)
        near, far = differences(pairs), differences(others)
        return np.sort(near[far > 0] / far[far > 0]) if far.any() else np.ones(1)

    @cached_property
    def positions(self) -> Indices:
        """The place of each example in its source: its row, or the rank of its file's name."""
        origins = [part.origin for part in self.parts if part.origin]
        if len(origins) < len(self.parts):
            sources = [entry.source for entry in self.entries]
            return np.argsort(sorted(range(len(sources)), key=sources.__getitem__))
        first, places = origins[0].contents.table, []
        for origin in origins:
            table = origin.contents.table
            # A site divides the rows of one file into two tables.
            is_one_file = table.source == first.source and not table.files
            offset = 0 if table is first else 1 << 40
            places.append(table.row_numbers[origin.rows] if is_one_file else origin.rows + offset)
        return np.concatenate(places)

    @cached_property
    def inputs(self) -> list[Column]:
        """The columns that a model gets."""
        return [column for column in self.columns if not column.left_out]

    @cached_property
    def columns(self) -> list[Column]:
        """The columns of the source, except the label and its event, the users, and the texts or images."""
        if (origin := self.origin) is None:
            return []
        table = origin.contents.table
        taken = (origin.label, origin.subject, self.options.user or table.user, self.schema and self.schema.event)
        reasons = {name: "no input" for name in table.columns if name not in taken}
        if self.schema:
            reasons |= {column.name: column.reason for column in self.schema.left_out if column.name in reasons}
            reasons |= {column.name: "" for column in self.schema.columns}
        others = [name for name, why in reasons.items() if why and table.columns[name].shape == (len(table),)]
        # Ids that never recur show nothing, and reading them takes long.
        others = [name for name in others if not (words_of(name).endswith("id") and _is_unique(table.cells(name)))]
        chosen = [*self._chosen_inputs(), *((name, None) for name in others[:_SKETCH])]
        return [
            Column(self, name if at is None else f"{name}[{at}]", origin.contents[name], values, reasons[name])
            for name, at in chosen
            if len(values := self._values(name, at))
        ]

    def _chosen_inputs(self) -> Iterator[tuple[str, int | None]]:
        """Yield the inputs with their positions in arrays. Of too many, yield those that follow the label best."""
        places: dict[str, tuple[str, int | None]] = {}
        for column in self.schema.columns if self.schema else ():
            if column.type == "category":
                yield column.name, None
            elif column.type == "number" and column.width > 1:
                places |= {f"{column.name}[{at}]": (column.name, at) for at in range(column.width)}
            else:
                places[column.name] = column.name, None
        series = {name for group in series_of(places).values() for name in group}
        names = list(places)
        if series or len(names) > _MAX_COLUMNS:
            some = self.sample[:200]
            values = self.examples(some[np.argsort(self.labels[some], kind="stable")]).astype(float)
            noise = (np.square(np.diff(values, axis=0)).mean(axis=0) + 1e-9) / (values.var(axis=0) + 1e-12)
            names.sort(key=dict(zip(self.parts[0].columns, noise.tolist(), strict=True)).__getitem__)
        yield from [places[name] for name in names if name not in series][:_MAX_COLUMNS]
        yield from [places[name] for name in names if name in series][:_MAX_SERIES]

    def _values(self, name: str, at: int | None) -> Numbers:
        """Return the values of a column in all parts, or none if a part lacks it."""
        words: Sequence[Any] = ()
        found, contents = [], None
        for origin in (part.origin for part in self.parts):
            if origin is None or name not in origin.contents.table.columns:
                return np.empty(0)
            if origin.contents is not contents:
                contents = origin.contents
                if contents[name].kind == "words" and (cells := contents[name].cells):
                    ids = numbered([*words, *cells.values])[0][len(words) :] if words else np.arange(len(cells.values))
                    numbers, words = cells.spread(ids.astype(float)), cells.values
                else:
                    numbers = contents[name].numbers.reshape(contents[name].rows, -1)[:, at or 0]
            found.append(numbers[origin.rows])
        values = np.concatenate(found, dtype=float)
        values[np.isnan(values)] = np.inf
        return values


def are_amounts(classes: Sequence[str], counts: Indices) -> bool:
    """Return whether classes are whole numbers of unequal frequency: many, far apart, or peaking in the middle."""
    if len(counts) <= _MEASURED or not all(map(_WHOLE.fullmatch, classes)):
        return False
    numbers = np.array(classes, float)
    are_apart = np.ptp(numbers) > 3 * len(numbers)
    if counts.max() <= 20 * counts.min():
        return bool(are_apart and np.median(counts) == 1)
    low, middle, high = (part.mean() for part in np.array_split(counts[np.argsort(numbers)], 3))
    return bool(len(counts) > _MANY_CLASSES or are_apart or middle > 1.5 * max(low, high))


def _is_unique(cells: object) -> bool:
    return isinstance(cells, Cells) and len(cells.values) == cells.filled


def sketch_of(examples: NDArray[Any]) -> NDArray[Any]:
    """Return some values of each example, [n, at most 64]. They are the same ones for all examples of a shape."""
    flat = examples.reshape(len(examples), -1)
    if flat.shape[1] <= _SKETCH:
        return flat
    return flat.take(np.sort(np.random.default_rng(0).choice(flat.shape[1], _SKETCH, replace=False)), axis=1)
