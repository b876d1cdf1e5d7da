"""``fedbus demo``: parse the options for ``fedbus.demo.job``, and print what it does."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Annotated, Any, override

import typer

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.client import Bus
from fedbus.bus.process.garbage import keep_freed_memory
from fedbus.bus.process.logs import configure
from fedbus.bus.process.tasks import background
from fedbus.cli.demo.summary import closing_lines, time_in_words
from fedbus.cli.server.clients_option import given_clients
from fedbus.cli.server.started_clients import StartedClients
from fedbus.cli.shared.console import console, print_notice, print_progress, print_warnings
from fedbus.cli.shared.interruption import until_interrupted
from fedbus.cli.shared.listed_labels import lines_about
from fedbus.cli.shared.options import with_settings
from fedbus.cli.shared.progress_bar import busy_with, progress_bar
from fedbus.cli.shared.run_options import check_labeller, print_defaults, print_notices, request_of
from fedbus.cli.shared.shared_options import Threads
from fedbus.cli.shared.terminal_listener import TerminalListener
from fedbus.cli.watching.watch import follow_to_the_end, run_display
from fedbus.data.wording import number_of
from fedbus.demo.job import Results, run_demo
from fedbus.demo.listener import DemoListener
from fedbus.demo.preparation import DemoOptions
from fedbus.labels.errors import LabelListError
from fedbus.labels.label_list import LabelList
from fedbus.preparing.models.recommended import ENCODING
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun
from fedbus.runs.views.run import RunView
from fedbus.system.client_mix import ClientMix

NO_CLIENT = "no client is connected; open the dashboard at the address above and let the tab train"
"""This message names no command, because other commands do not find the gateway of a demo."""


# ``default_text`` only changes how --help describes a default, because the demo chooses its defaults to suit the model.
@with_settings(
    strategy={"default_text": "fedavg, or one that forgets less for a head that knows ImageNet"},
    encoding={"default_text": f"float32, or {ENCODING} in rows of a head that knows ImageNet"},
    corrections={"default_text": "exact, or fastest for a ViT that knows ImageNet"},
)
def demo(
    clients: Annotated[
        str,
        typer.Option(
            "--clients",
            help="Clients to start, such as native:2 or browser:1,native:1. Default: browser:2 if Chromium is "
            "installed (browser:1 with --model), else native:2. Also native:2 with --classes, if the labeller "
            "is the model.",
        ),
    ] = "",
    out: Annotated[
        Path | None,
        typer.Option("--out", help="Folder for the report, the recording and the model. Default: runs/RUN."),
    ] = None,
    threads: Threads = None,
    port: Annotated[
        int, typer.Option("--port", min=0, max=65_535, help="Port of the dashboard. 0: any free port.")
    ] = 0,
    **options: Any,
) -> None:
    """Train once on this machine, and write a report. Exit with 0 if the run completed.

    This starts broker, agents and clients, and stops them when the run has ended. If you interrupt it, or an error
    does, the same command continues.
    """
    request = demo_request(options)
    machine = DemoOptions(given_clients(clients) if clients else None, threads, out, port)
    configure("demo")
    # Building and storing a model allocates many arrays of some megabytes.
    keep_freed_memory()
    results = run_demo(request, machine, DemoInTerminal())
    _print_results(results)
    if results.status != "completed":
        raise typer.Exit(1)


def demo_request(options: Mapping[str, Any]) -> RunRequest:
    """Return the request in the demo's options. Raise as ``request_of`` does."""
    request = request_of(options)
    draft = request.draft
    if fields.CLASSES in draft and fields.LABEL_MODEL in draft and fields.LABELLER not in draft:
        # Own classes imply this labeller, which cannot use every --label-model.
        check_labeller(draft.changed(fields.LABELLER.to("model")))
    return request


class DemoInTerminal(TerminalListener, DemoListener):
    """Prints the steps of a demo, with a live display of its run."""

    _clients: StartedClients

    @override
    def busy(self, work: str) -> AbstractContextManager[None]:
        return busy_with(work)

    @override
    def counting(self, work: str, total: int) -> AbstractContextManager[Callable[[int], None]]:
        return progress_bar(work, total)

    @override
    def resolved(self, run: PreparedRun) -> None:
        print_defaults(run)

    @override
    def notices(self, notices: list[Notice]) -> None:
        print_notices(notices)

    @override
    def expects(self, seconds: dict[str, float], config: RunConfig, mix: ClientMix) -> None:
        _print(time_in_words(seconds, config, mix))

    @override
    def run_labeller[T](self, work: Callable[[Callable[[int, int], None]], Coroutine[Any, Any, T]]) -> T:
        try:
            return super().run_labeller(work)
        except typer.Exit:
            raise KeyboardInterrupt from None

    @override
    def run_live[T](self, work: Coroutine[Any, Any, T], run: str, logs: Path) -> T:
        result = asyncio.run(until_interrupted(work))
        if result is None:
            print_progress(f"{run}: stopped. Its logs are in {logs}. Type the same command to continue.")
            raise KeyboardInterrupt
        return result

    @override
    def clients_start(self, mix: ClientMix, dashboard: str, logs: Path) -> None:
        _print(f"clients {mix}; dashboard: {dashboard}")
        self._clients = StartedClients(mix, logs, none_started=NO_CLIENT)

    @override
    async def follow(self, bus: Bus, run: str, logs: Path) -> RunView:
        # Erase the live display at the end, so that the summary stands out.
        with run_display(run, stays=False) as display:
            async with background(self._clients.report_failures(print_notice)):
                await follow_to_the_end(bus, display, self._clients.none_joined, logs)
        return display.view

    @override
    def about_labels(self, labels: LabelList) -> list[str]:
        try:
            return lines_about(labels)
        except LabelListError as error:
            print_notice(error.with_hint)
            return []


def _print_results(results: Results) -> None:
    saved, models, about_labels = results.outputs
    console.print()
    print_warnings(saved.report.warnings)
    console.print(*closing_lines(saved, results.out, models), sep="\n", soft_wrap=True)
    for line in about_labels:
        _print(f"  {line}")
    if reused := results.reused_labels:
        share = f"{reused.photos:,} of the users' {number_of(reused.total, 'photos')}"
        _print(f"The labeller's answers for {share} came from its cache, {reused.cache}.")


def _print(line: str) -> None:
    console.print(line, soft_wrap=True)
