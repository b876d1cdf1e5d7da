"""Describe a model's results for the rare classes, which hardly affect its accuracy."""

from __future__ import annotations

from rich.table import Table

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.criterion import CLASS_MEASURES
from fedbus.agents.core.schemas.measures import MEASURES
from fedbus.agents.core.views.best import name_of
from fedbus.agents.core.views.classes import FEW_CLASS_EXAMPLES, SHOWN_RARE_CLASSES, rare_classes
from fedbus.agents.core.views.run import RunView
from fedbus.agents.tools.analysis.report.text import quoted_name, shown_name
from fedbus.agents.tools.analysis.text_tables import NONE, ruled_table


def _cells(values: dict[str, float | None]) -> list[str]:
    """Format precision, recall, F1 and AUC, which are given by name."""
    return [MEASURES[name].text(value, NONE) for name, value in values.items()]


def rare_classes_summary(view: RunView) -> list[Table | str]:
    """Return a table of the rare classes with the newest and the best model, and sentences on how to read it.

    The class of the run's criterion counts as rare. Without any, and for next tokens, of which most are rare, the list
    is empty. ``view`` needs the results by class (``read_details``).
    """
    newest, best = view.newest_evaluation, view.best
    if newest is None or best is None or (results := view.by_class.get(newest.round)) is None:
        return []
    examples, chosen = results.examples, view.criterion.class_name
    rare = rare_classes(examples) if view.has.named_classes else []
    shown = list(dict.fromkeys([at for at, name in enumerate(results.names) if name == chosen] + rare))[
        :SHOWN_RARE_CLASSES
    ]
    if not shown:
        return []
    table = ruled_table(("model", "class", "examples", *CLASS_MEASURES.values()), sides="<<>", pad_edge=False)
    for number in dict.fromkeys((newest.round, best.round)):
        if (model := view.by_class.get(number)) is not None:
            rows = [(shown_name(results.names[at]), examples[at], model.values(at)) for at in shown]
            rows.append(("mean of all", sum(examples), model.measures.means()))
            label = name_of(number) + (", best" if number == best.round else "")
            for at, (name, count, values) in enumerate(rows):
                table.add_row("" if at else label, name, str(count), *_cells(values))
    sentences = ["Measured on all held-out examples."]
    if hidden := len(set(rare) - set(shown)):
        sentences.append(f"report.json has {number_of(hidden, 'more classes')} with few examples.")
    fewest = min(shown, key=examples.__getitem__)
    if 0 < (count := examples[fewest]) < FEW_CLASS_EXAMPLES:
        sentences.append(
            f"The figures of {quoted_name(results.names[fewest])} rest on only {number_of(count, 'examples')}: "
            f"each is {100 / count:.1f} points of recall{', and about twice that on a half' * (count > 1)}."
        )
    if rare:
        largest, occurring = max(range(len(examples)), key=examples.__getitem__), sum(map(bool, examples))
        sentences.append(
            f"A model that always predicts {quoted_name(results.names[largest])} would have an accuracy of "
            f"{examples[largest] / sum(examples):.1%}, a mean recall of {1 / occurring:.1%} and an AUC of 0.500."
        )
    return [table, " ".join(sentences)]
