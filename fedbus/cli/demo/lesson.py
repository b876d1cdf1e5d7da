"""``fedbus lesson``: serve a school lesson, in which the pupils' phones train one small image model together."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import signal
import threading
import webbrowser
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.runtime.connection import DEFAULT_GATEWAY_PORT
from fedbus.bus.broker.free_port import check_port_free
from fedbus.bus.errors import PortTakenError
from fedbus.bus.process.logs import configure
from fedbus.cli.shared.console import console, print_notice
from fedbus.cli.shared.interruption import until_interrupted
from fedbus.lesson import model_folder
from fedbus.lesson.messages import Deleted


def lesson(
    model: Annotated[
        Path | None,
        typer.Option(show_default="in fedbus's cache", help="Folder of the small model. It can be copied."),
    ] = None,
    prepare: Annotated[
        bool, typer.Option("--prepare", help="Only download and build the model, for a school without internet.")
    ] = False,
    host: Annotated[str, typer.Option(help="IP address on which the lesson listens.")] = "0.0.0.0",
    port: Annotated[
        int | None,
        typer.Option(
            min=0, max=65_535, show_default=f"{DEFAULT_GATEWAY_PORT} if it is free", help="Port. 0: any free port."
        ),
    ] = None,
    opens: Annotated[bool, typer.Option("--open/--no-open", help="Open the teacher's page in the browser.")] = True,
) -> None:
    """Let the phones of a class train one model, with a guide for the projector."""
    folder = model or model_folder.default_folder()
    if model is not None and not prepare and not model.exists():
        raise typer.BadParameter(
            f"{model} does not exist; to build the model there, add --prepare", param_hint="--model"
        )
    if not prepare:
        # Refuse a busy port before the build, which takes a minute.
        _port(host, port)
    # This downloads and builds the model unless the folder has it already.
    model_folder.prepare(folder, report=print_notice)
    if prepare:
        console.print(f"The model is in {folder}. With a copy of it: fedbus lesson --model FOLDER", soft_wrap=True)
        return
    # Import it here, because it loads a web server and a runtime, which the help does not need.
    from fedbus.lesson.service import serve_lessons

    configure("lesson", level=logging.WARNING)

    def on_ready(link: str, deleted: Deleted | None) -> None:
        """Announce a lesson that is ready. The server calls this again after the teacher has deleted a lesson.

        ``deleted`` then describes that lesson. It is None on the first call.
        """
        if deleted is not None:
            console.print("The lesson is deleted. Open another one on the page, or stop with Ctrl-C.", soft_wrap=True)
            return
        console.print(f"The teacher's page, not for the class: {link}", soft_wrap=True)
        console.print("Keep this window open. Ctrl-C stops the lesson and deletes it.", soft_wrap=True)
        if opens:
            # Some browsers return only when they are closed.
            threading.Thread(target=webbrowser.open, args=(link,), daemon=True).start()

    # Closing the terminal sends SIGHUP. As SIGTERM, it stops the server in order, which also deletes the lesson.
    signal.signal(signal.SIGHUP, lambda *_: signal.raise_signal(signal.SIGTERM))
    asyncio.run(until_interrupted(serve_lessons(folder, host, _port(host, port), on_ready)))
    # A closed terminal takes no output.
    with contextlib.suppress(OSError):
        console.print("The lesson is stopped and deleted.")


def _port(host: str, wanted: int | None) -> int:
    """Return the wanted port, or raise PortTakenError. By default, return the usual port, or 0 for any free one."""
    port = DEFAULT_GATEWAY_PORT if wanted is None else wanted
    try:
        check_port_free(host, port, hint="choose another port with --port, or leave it out")
    except PortTakenError:
        if wanted is None:
            return 0
        raise
    return port
