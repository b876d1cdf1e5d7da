"""Describe a model's results for the rare classes, which hardly affect its accuracy.

A class is rare if it has at most a quarter of the held-out examples of the average class. Classes are given by their
indices, and ``examples`` has the number of held-out examples of each.
"""

from __future__ import annotations

from rich.table import Table

from fedbus.agents.core.schemas.criterion import CLASS_MEASURES
from fedbus.agents.core.schemas.measures import ACCURACY, MEASURES
from fedbus.agents.core.views.best import name_of
from fedbus.data.wording import number_of
from fedbus.reports.text.classes import quoted_name, shown_name
from fedbus.result_tables.terminal import ruled_table
from fedbus.result_tables.text import NONE
from fedbus.runs.views.classes import FEW_CLASS_EXAMPLES, SHOWN_RARE_CLASSES, ClassResults, rare_classes
from fedbus.runs.views.run import RunView


def _cells(values: dict[str, float | None]) -> list[str]:
    """Format precision, recall, F1 and AUC, which are given by name."""
    return [MEASURES[name].text(value, NONE) for name, value in values.items()]


def rare_classes_summary(view: RunView) -> list[Table | str]:
    """Return a table of the rare classes with the newest and the best model, and sentences on how to read it.

    If the run selects its best round by the score of one class, as with ``recall:fraud``, that class comes first even
    if it is not rare. The list is empty without any class to show. Call ``read_details`` first, which loads the results
    by class into ``view``.
    """
    newest = view.newest_evaluation
    best = view.result if view.finished else view.best
    if newest is None or best is None or newest.round not in view.by_class:
        return []
    results = view.by_class[newest.round]
    of_criterion = [index for index, name in enumerate(results.names) if name == view.criterion.class_name]
    # The classes of a language model are tokens, and not ``named_classes``. Most tokens are rare, so none is listed.
    rare = rare_classes(results.examples) if view.has.named_classes else []
    shown = list(dict.fromkeys(of_criterion + rare))[:SHOWN_RARE_CLASSES]
    if not shown:
        return []
    caption = _caption(results, shown, rare, view.has.worded(ACCURACY).name)
    return [_table(view, shown, newest.round, best.round), caption]


def _table(view: RunView, shown: list[int], newest_round: int, best_round: int) -> Table:
    """Return the measures of the classes with these indices, and the means over all classes, for both rounds."""
    names, examples, _ = view.by_class[newest_round]
    table = ruled_table(("model", "class", "examples", *CLASS_MEASURES.values()), sides="<<>", pad_edge=False)
    # The newest round can also be the best, and is then listed once.
    for number in dict.fromkeys((newest_round, best_round)):
        results = view.by_class.get(number)
        if results is None:
            continue
        model = f"{name_of(number)}, chosen" if number == best_round else name_of(number)
        for index in shown:
            label = model if index == shown[0] else ""
            table.add_row(label, shown_name(names[index]), str(examples[index]), *_cells(results.values(index)))
        table.add_row("", "mean of all", str(sum(examples)), *_cells(results.measures.means()))
    return table


def _caption(results: ClassResults, shown: list[int], rare: list[int], measure: str) -> str:
    """Return sentences on what the table leaves out, how uncertain it is, and what a constant guess would reach."""
    examples = results.examples
    sentences = ["Measured on all test examples."]
    if hidden := len(set(rare) - set(shown)):
        sentences.append(f"report.json has {number_of(hidden, 'more classes')} with few examples.")
    fewest = min(shown, key=examples.__getitem__)
    count = examples[fewest]
    if 0 < count < FEW_CLASS_EXAMPLES:
        # In a half of the held-out examples, each example weighs twice as much.
        on_a_half = ", and about twice that on a split" if count > 1 else ""
        basis = number_of(count, "examples", commas=False)
        sentences.append(
            f"The figures of {quoted_name(results.names[fewest])} rest on only {basis}: "
            f"each is {100 / count:.1f} points of recall{on_a_half}."
        )
    if rare:
        largest = max(range(len(examples)), key=examples.__getitem__)
        occurring = sum(size > 0 for size in examples)
        sentences.append(
            f"A model that always predicts {quoted_name(results.names[largest])} would have an {measure} of "
            f"{examples[largest] / sum(examples):.1%}, a mean recall of {1 / occurring:.1%} and an AUC of 0.500."
        )
    return " ".join(sentences)
