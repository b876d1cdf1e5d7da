"""``fedbus model predict``: apply a trained model to new photos, rows or texts, and write a CSV file."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import IO, Annotated

import typer

from fedbus.agents.core.views.best import name_of
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.exported.session import ExportedSession
from fedbus.bus.process.outputs import Output
from fedbus.bus.process.server_features import has_server_features
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.cli.shared.console import errors, print_notice, print_progress
from fedbus.cli.shared.progress_bar import progress_bar
from fedbus.cli.shared.token_options import for_researchers
from fedbus.data.csv_text import csv_text
from fedbus.data.file_access import SHOWN_PATH
from fedbus.data.formats.table_files import TABLE_ENDINGS
from fedbus.data.wording import first_of, number_of, quoted, short
from fedbus.models.prediction import predictions
from fedbus.models.prediction.examples import NewExamples, PredictionError
from fedbus.models.prediction.model_files import exported_graph

MOST_NAMED_ROWS = 20
"""Most rows without a prediction that are named. The CSV file shows all of them, by their empty cells."""
_SHOWN_CLASSES = 8
_PREDICTIONS = Output("predictions")


@for_researchers
def predict(
    model: Annotated[
        str,
        typer.Argument(metavar="RUN", help="Folder of a run or of an export, ONNX file, recording, or name of a run."),
    ],
    source: Annotated[
        Path,
        typer.Argument(
            metavar="INPUT",
            help="A photo or a folder of photos; a table; or texts in a table, in a folder, or on the lines of a file.",
        ),
    ],
    out: Annotated[
        Path | None, typer.Option("--out", "-o", help="CSV file to write. Default: standard output.")
    ] = None,
) -> None:
    """Predict new photos, rows or texts with a run's result, and write the class and the probability of each as CSV.

    The inputs are read as in the training. Files that cannot be read are named and left out. A row without a
    prediction gets empty cells.
    """
    out = _checked(out)
    with ExitStack() as stack:
        graph = exported_graph(Path(model)) or _graph_of_run(model, stack.enter_context(temporary_folder("model")))
        session = ExportedSession(graph, threads=available_cores())
        new = predictions.read_new(source, graph, session, print_notice, out=out)
        print_progress(f"predicting {number_of(new.total, f'{new.unit}s')} with {_describe(session)}")
        with _output(out) as file, closing(new.examples):
            answers = _write(session, new, file)
            if not answers:
                raise PredictionError(
                    f"{source} has nothing that this model can predict",
                    hint=f"name inputs like those of its training, which was for {session.kind}",
                )
    errors.print(f"{out or source}: {_summary(new, answers)}", soft_wrap=True)


def _checked(out: Path | None) -> Path | None:
    """Return the file that may be written, or None for standard output."""
    if out is None or out == Path("-"):
        return None
    if out.is_dir():
        raise typer.BadParameter(f"{out} is a folder; name a file, such as {out / 'predictions.csv'}")
    if out.suffix.lower() in set(TABLE_ENDINGS) - {".csv"}:
        raise typer.BadParameter(f"the predictions are written as CSV; name a file such as {out.with_suffix('.csv')}")
    _PREDICTIONS.check(out)
    return out


def _graph_of_run(run: str, folder: Path) -> Path:
    """Export the result of a run that has no exported model, and return the ONNX file."""
    problem = f"{run} has no exported model" if Path(run).exists() else f"there is no file or folder {run}"
    if not has_server_features():
        raise PredictionError(problem, hint="first name the folder of the model, which the site's log states")
    # Imported here, because sites lack the packages for a broker.
    from fedbus.cli.results.run_graph import graph_of_run

    return graph_of_run(run, folder, problem)


def _describe(session: ExportedSession) -> str:
    number = session.properties.get("round", "")
    return f"{name_of(int(number))} of {session.properties.get('run')}" if number.isdecimal() else session.name


@contextmanager
def _output(out: Path | None) -> Iterator[IO[bytes]]:
    if out is None:
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
        return
    with _PREDICTIONS.writing(out) as file:
        yield file


def _write(session: ExportedSession, new: NewExamples, file: IO[bytes]) -> Counter[str]:
    """Write the predictions, and name the examples without one. Return the number of predictions by class."""
    file.write(csv_text([(new.unit, *predictions.columns_of(session))]).encode())
    answers = Counter[str]()
    has_files = new.unit == "file"
    with progress_bar("predicting", new.total) as progress:
        for done, (name, cells, problem) in enumerate(predictions.predict(session, new.examples), 1):
            if not problem:
                answers[cells[0] if len(cells) > 1 else ""] += 1
            elif has_files:
                print_notice(f"skipped {short(name, SHOWN_PATH)}: {problem}")
            elif done - answers.total() <= MOST_NAMED_ROWS:
                print_notice(f"{new.unit} {name} has no prediction: {problem}")
            # Every row stays, so that the predictions can be pasted beside the table.
            if not problem or not has_files:
                file.write(csv_text([(name, *cells)]).encode())
            progress(done)
    return answers


def _summary(new: NewExamples, answers: Counter[str]) -> str:
    text = number_of(answers.total(), "predictions")
    if lacking := new.total - answers.total():
        text += f", and {number_of(lacking, f'{new.unit}s')} without one"
    counts = [f"{count:,} {quoted(name)}" for name, count in answers.most_common() if name]
    return f"{text}: {first_of(counts, _SHOWN_CLASSES)}" if counts else text
