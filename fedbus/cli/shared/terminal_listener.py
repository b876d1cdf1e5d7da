"""Print what the preparation of a run does, with progress bars.

Before a run, commands may convert raw data, label it and build a model. They lack the options of ``fedbus data
prepare``. So if a message names such an option, this listener adds the command that prepares the data *by hand*.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Coroutine, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import typer

from fedbus.bus.errors import FedbusError
from fedbus.cli.shared.command_groups import spelled
from fedbus.cli.shared.console import errors, print_notice, print_warnings
from fedbus.cli.shared.data_messages import print_line, print_prepared, print_summary
from fedbus.cli.shared.data_suggestions import prepare_command
from fedbus.cli.shared.interruption import INTERRUPTED, until_interrupted
from fedbus.cli.shared.listed_labels import remember_originals
from fedbus.cli.shared.preparation_progress import progress_of_steps
from fedbus.cli.shared.progress_bar import build_progress
from fedbus.data.dataset import HELD_OUT, USERS
from fedbus.data.phrases import SplitNote
from fedbus.data.preparing.options import Preparation
from fedbus.data.split_defaults import HELD_OUT_SHARE
from fedbus.data.wording import Progress
from fedbus.preparing.checks.data_findings import without_copies
from fedbus.preparing.datasets.folder import PreparedData
from fedbus.preparing.listener import PreparationListener

_BY_HAND_ADVICE = f"add the option to the following command, and then use `sources.data=DIR/{USERS}`:"


class TerminalListener(PreparationListener):
    """Shows the steps of a preparation, which calls these methods as it reaches them.

    ``say`` prints the notes. They name settings as run files do, and ``spelled`` turns these names into options.
    """

    lists_skipped_files = True

    def __init__(self, say: Callable[[str], None] = print_line) -> None:
        super().__init__(lambda line: say(spelled(line)))

    def warn(self, line: str) -> None:
        """Print a line in yellow."""
        print_notice(spelled(line))

    def building(self) -> AbstractContextManager[Callable[[str], None]]:
        """Enclose the build of a model, and show its progress beside a spinner."""
        return build_progress()

    @contextmanager
    def reading(self, preparation: Preparation) -> Iterator[Progress]:
        """Enclose the conversion of files into datasets, and show a bar for each step."""
        try:
            with progress_of_steps() as show:
                yield show
        except FedbusError as error:
            # An option in a hint without a command is one of ``data prepare``, so add that command.
            if re.search(r"(^| )--\w", error.hint) and "fedbus " not in error.hint:
                error.hint += f"; {_BY_HAND_ADVICE} {_command_by_hand(preparation)}"
            raise

    def prepared(self, preparation: Preparation, data: PreparedData, *, has_labels: bool) -> None:
        """Print the new datasets, and the command by hand if a warning or a note on the split suggests an option.

        ``has_labels`` is false if a labeller still has to label the examples. Nothing about labels is printed then,
        and the folder of the photos is stored for the review page.
        """
        if not has_labels and isinstance(preparation.source, Path):
            remember_originals(preparation.source, data.manifests[0])
        data = replace(data, manifests=tuple(map(without_copies, data.manifests)))
        # The datasets are deleted if the run does not start, or with the end of the command. So name no path.
        data = replace(data, folders=tuple(Path(folder.name) for folder in data.folders))
        notes = [note for note in data.notes if isinstance(note, SplitNote)]
        # The first manifest is that of the training data. Its findings are warnings, with ``options`` that mend them.
        findings = list(data.manifests[0].findings)
        if has_labels:
            # This includes the notes and the warnings.
            print_prepared(data)
        else:
            findings = [finding for finding in findings if finding.kind != "labels"]
            for manifest, folder in zip(data.manifests, data.folders, strict=True):
                print_summary(manifest, folder, with_labels=False)
            for note in notes:
                print_line(note)
            print_warnings(findings)
        has_options = any(finding.options for finding in findings)
        if has_options or notes:
            self.note(f"To {'settle a warning' if has_options else 'change the test set'}, {_BY_HAND_ADVICE}")
            self.note(f"  {_command_by_hand(preparation)}")

    def run_labeller[T](self, work: Callable[[Callable[[int, int], None]], Coroutine[Any, Any, T]]) -> T:
        """Run ``work``, which labels the held-out examples and reports (done, total) to a bar. Exit after Ctrl-C."""
        # An image classifier may have to be downloaded first.
        with progress_of_steps(at_first="starting the labeller") as show:
            result = asyncio.run(until_interrupted(work(partial(show, f"labelling {HELD_OUT}"))))
        if result is None:
            errors.print("interrupted; all labels so far are kept. Type the same command to continue", soft_wrap=True)
            raise typer.Exit(INTERRUPTED)
        return result


def _command_by_hand(preparation: Preparation) -> str:
    """Return the ``fedbus data prepare`` command that repeats a preparation, with the placeholder DIR as output."""
    held_out = preparation.held_out or HELD_OUT_SHARE
    return prepare_command(replace(preparation, out=Path("DIR"), held_out=held_out))
