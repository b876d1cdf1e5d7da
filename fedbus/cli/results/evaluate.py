"""``fedbus evaluate``: compare two models on a dataset, without a broker.

The models are called A and B, and each change is B minus A.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from rich.table import Column, Table

from fedbus.agents.core.schemas.criterion import CLASS_MEASURES, Criterion
from fedbus.agents.core.schemas.measures import ACCURACY, LOSS, MEASURES, Measure
from fedbus.agents.core.views.chance import change_text
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.cli.shared.command_groups import claims
from fedbus.cli.shared.console import console

if TYPE_CHECKING:
    from fedbus.models.comparison import ModelComparison

MAX_CLASS_ROWS = 40
"""Maximum number of classes in the table. If there are more, the table shows those with the largest
losses and gains, half of each."""


@claims("out")
def evaluate(
    model: Annotated[
        list[Path],
        typer.Option(
            "--model",
            help="Model to compare; give this option twice. An artifact folder, or an exported ONNX file of an image "
            "model. With --artifacts also a folder in Hugging Face format, or a file of parameters (.f32 or "
            ".safetensors).",
        ),
    ],
    data: Annotated[Path, typer.Option("--data", help="Dataset folder, or a file of examples with labels.")],
    artifacts: Annotated[
        Path,
        typer.Option(
            "--artifacts",
            help="Artifacts for --model, if that is a folder in Hugging Face format or a file of parameters.",
        ),
    ] = DEFAULT_ARTIFACTS,
    out: Annotated[
        Path | None, typer.Option("--out", "-o", help="Write comparison.json and comparison.svg to this folder.")
    ] = None,
    json: Annotated[bool, typer.Option("--json", help="Print JSON instead of a table.")] = False,
) -> None:
    """Compare two models on labelled examples: accuracy, loss, precision, recall, F1 and AUC, or R² for regression."""
    if len(model) != 2:
        raise typer.BadParameter(f"give --model twice, not {len(model)} times")
    # Import it here, because the engine takes seconds to import, and fedbus --help imports this module.
    from fedbus.models.comparison import compare_models
    from fedbus.reports.comparison_files import check_comparison_outputs, write_comparison

    if out is not None:
        check_comparison_outputs(out)
    result = compare_models(model[0], model[1], data, artifacts=artifacts)
    if out is not None:
        write_comparison(result, out)
    if json:
        typer.echo(result.model_dump_json(indent=2, ensure_ascii=True))
    else:
        for letter, path in (("A", result.a.name), ("B", result.b.name)):
            console.print(f"{letter}: {path}", soft_wrap=True)
        for table in (*rare_tables(result), comparison_table(result)):
            console.print(table)
        if out is not None:
            typer.echo(out / "comparison.json")
            typer.echo(out / "comparison.svg")


def _empty_table() -> Table:
    return Table("", *(Column(heading, justify="right") for heading in ("A", "B", "change")))


def _add_change(table: Table, metric: Measure, a: float | None, b: float | None, examples: int = 0) -> None:
    """Add a row with both values and their change, unless a model lacks this metric."""
    if a is not None and b is not None:
        table.add_row(metric.name, metric.text(a), metric.text(b), change_text(metric, a, b, examples))


def rare_tables(result: ModelComparison) -> list[Table]:
    """Return a table with precision, recall, F1 and AUC of the rarest classes, if the examples have rare classes."""
    # Import them here, because they take long, and fedbus --help imports this module.
    from fedbus.runs.views.classes import SHOWN_RARE_CLASSES, rare_classes

    examples = result.a.by_class.examples
    rare = rare_classes(examples)
    is_classifier = bool(result.a.measures)
    if not is_classifier or not rare:
        return []
    table = _empty_table()
    a = result.a.by_class.measures
    b = result.b.by_class.measures
    for index in rare[:SHOWN_RARE_CLASSES]:
        table.add_row(f"examples of {result.classes[index]}", *[str(examples[index])] * 2, "")
        for measure in CLASS_MEASURES:
            metric_of_class = Criterion(measure, result.classes[index]).metric()
            _add_change(table, metric_of_class, a.of(measure, index), b.of(measure, index))
        table.add_section()
    table.caption = f"always predicting the largest class has an accuracy of {max(examples) / sum(examples):.1%}"
    return [table]


def comparison_table(result: ModelComparison) -> Table:
    """Return a table with the scores of both models, and the accuracy (recall) of up to ``MAX_CLASS_ROWS`` classes.

    For models that estimate a number, return a table with R², mean absolute error and loss.
    """
    table = _empty_table()
    a = result.a.score
    b = result.b.score
    _add_change(table, a.metric, a.value, b.value, result.images)
    _, loss_a = a.value_and_loss
    _, loss_b = b.value_and_loss
    _add_change(table, LOSS, loss_a, loss_b)
    for key, measure in MEASURES.items():
        # ``needs`` is set for measures that only some models have. The others, accuracy and loss, are listed above.
        if measure.needs:
            _add_change(table, Criterion(key).metric(), getattr(a, key), getattr(b, key))
    is_classifier = bool(result.a.measures)
    if not is_classifier:
        table.caption = f"{result.images} examples; the mean error is in the unit of the label"
        return table
    table.add_row("only this model right", str(result.only_a_right), str(result.only_b_right), "", end_section=True)
    rows = [
        (name, recall_a, recall_b, examples)
        for name, recall_a, recall_b, examples in zip(
            result.classes,
            result.a.by_class.per_class,
            result.b.by_class.per_class,
            result.a.by_class.examples,
            strict=True,
        )
        if recall_a is not None and recall_b is not None
    ]
    # Sort by A's recall minus B's, so that the classes on which B gains most come first.
    rows.sort(key=lambda row: row[1] - row[2])
    if len(rows) > MAX_CLASS_ROWS:
        rows = rows[: MAX_CLASS_ROWS // 2] + rows[-MAX_CLASS_ROWS // 2 :]
    for name, recall_a, recall_b, examples in rows:
        change = change_text(ACCURACY, recall_a, recall_b, examples)
        table.add_row(name, ACCURACY.text(recall_a), ACCURACY.text(recall_b), change)
    table.caption = (
        f"{result.images} examples: {result.both_right} both right, {result.both_wrong} both wrong, "
        f"{result.same_prediction} same predictions"
    )
    return table
