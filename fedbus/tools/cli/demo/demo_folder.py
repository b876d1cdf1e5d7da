"""Manage the folder of ``fedbus demo``, so that the same command can continue a demo that was interrupted."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
import shutil
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from typing import NamedTuple

import typer
from pydantic import BaseModel, ConfigDict, ValidationError

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.setting_tables import Settings, flat
from fedbus.bus.process.files import is_temporary, remove_half_written, write_atomically
from fedbus.bus.process.outputs import Output, OutputTakenError
from fedbus.bus.process.private import private_folder
from fedbus.tools.cli.demo.demo_outputs import check_demo_outputs
from fedbus.tools.cli.shared.console import console, print_notice
from fedbus.tools.run_control.manifest_cache import manifest_in
from fedbus.tools.run_control.run_commands import new_run_name
from fedbus.tools.run_control.run_lookup import DATA_FOLDER, RECORDING
from fedbus.tools.run_control.run_sources import RunSources
from fedbus.tools.starting.given_classes import given_classes
from fedbus.tools.system import AGENTS
from fedbus.tools.system.local_system import files_of_system

STATE_FOLDER = "state"
"""Folder below that of a demo, with the broker's data. It exists until the demo has ended."""
LOG_FOLDER = "logs"
"""Folder below that of a demo, with the logs of its processes."""
_PROCESSES = "|".join([*AGENTS, "traces", r"browser-\d+", r"native-\d+", r"helper-\w+"])
_OWN_LOG = re.compile(rf"({_PROCESSES})\.log(\.1)?")
"""Names of the logs that a demo writes. With ``--out .``, their folder may also have the logs of other programs."""
_LOGS = Output("logs of a demo")
_COMMAND = "command.json"
"""File in ``STATE_FOLDER`` that describes the command."""


class DemoFolder(NamedTuple):
    """The run and the folder of a demo, and whether it continues an interrupted one."""

    run: str
    out: Path
    continues: bool


class _Demo(BaseModel):
    """A demo that has not ended: its run, its options, and the process that carries it out.

    ``inputs`` is a digest of its examples and of a person's labels, once these are prepared.
    """

    model_config = ConfigDict(frozen=True)

    run: str
    options: dict[str, str]
    process: int
    inputs: str | None = None

    def is_running(self) -> bool:
        """Return whether its process runs."""
        try:
            os.kill(self.process, 0)
        except OSError as error:
            # Another account's process exists, but gets no signal.
            return isinstance(error, PermissionError)
        return True


@contextlib.contextmanager
def demo_folder(out: Path | None, settings: Settings) -> Iterator[DemoFolder]:
    """Yield the folder of a demo. Afterwards, delete what is only needed to continue it, unless it was interrupted.

    ``typer.Exit`` and ``KeyboardInterrupt`` from the block count as an interruption. So does OutputTakenError, after
    which the same command writes the results. After any other error, the data that it has prepared are deleted too,
    unless their folder existed before.

    Args:
        out: the folder that the operator has chosen.
        settings: the options that determine the run. A demo continues only with the same ones.

    Raises:
        OutputTakenError: a foreign or an edited file is in the way. Nothing has changed then.
    """
    options = {name: str(value) for name, value in flat(settings)}
    if entries := Draft(settings).get(fields.CLASSES):
        # The file of the classes may have been edited, so its content counts instead of its name.
        options[fields.CLASSES.path] = json.dumps(asdict(given_classes(entries, Path())))
    demo = _new_or_interrupted(out, options)
    check_demo_outputs(demo.out)
    _check_working_files(demo.out)
    if not demo.continues:
        _start_afresh(demo.out)
    earlier = _unfinished_demo(demo.out)
    inputs = earlier.inputs if earlier else None
    _save(demo.out, _Demo(run=demo.run, options=options, process=os.getpid(), inputs=inputs))
    # With ``--out .``, a folder of this name may have the operator's own data.
    had_data = (demo.out / DATA_FOLDER).exists()
    try:
        yield demo
    except typer.Exit, KeyboardInterrupt, OutputTakenError:
        raise
    except BaseException:
        if not had_data:
            shutil.rmtree(demo.out / DATA_FOLDER, ignore_errors=True)
        _remove_state(demo.out)
        raise
    _remove_state(demo.out)


def keep_or_restart(demo: DemoFolder, sources: RunSources) -> bool:
    """Return whether an interrupted run goes on. It starts again if it lacks these examples or labels, and says so."""
    record = _unfinished_demo(demo.out)
    assert record is not None
    inputs = _digest_of(sources)
    # Without a digest, the run has either not started, or is from a version that kept none.
    is_current = record.inputs == inputs if record.inputs else not any(true.is_reviewed for true in sources.true_labels)
    if demo.continues and is_current:
        console.print(f"{demo.run}: continuing this run, which was interrupted", soft_wrap=True)
    elif demo.continues:
        console.print(f"{demo.run}: starting this run again, with the present data and labels", soft_wrap=True)
        _remove_state(demo.out)
    _save(demo.out, record.model_copy(update={"inputs": inputs}))
    return demo.continues and is_current


def _digest_of(sources: RunSources) -> str:
    digest = hashlib.sha256(repr(sources.true_labels).encode())
    for folder in sources.datasets:
        manifest = manifest_in(folder)
        digest.update(manifest.model_dump_json(include={"classes", "entries"}).encode())
        digest.update("".join(part.sha256 for part in manifest.parts).encode())
    return digest.hexdigest()


def _save(out: Path, record: _Demo) -> None:
    write_atomically(private_folder(out / STATE_FOLDER) / _COMMAND, record.model_dump_json().encode())


def remove_earlier_logs(out: Path) -> None:
    """Delete an earlier demo's logs, so that a new demo does not report the errors in them."""
    _LOGS.remove(*_logs_in(out))


def _logs_in(out: Path) -> list[Path]:
    return [path for path in (out / LOG_FOLDER).glob("*.log*") if _OWN_LOG.fullmatch(path.name)]


def _unfinished_demo(out: Path) -> _Demo | None:
    """Return the demo whose state is in a folder, if it has one."""
    try:
        return _Demo.model_validate_json((out / STATE_FOLDER / _COMMAND).read_bytes())
    except OSError, ValidationError:
        return None


def _check_working_files(out: Path) -> None:
    """Raise OutputTakenError if the state or the logs, which a demo deletes, would include a foreign file."""
    state = out / STATE_FOLDER
    own = []
    if earlier := _unfinished_demo(out):
        if earlier.process != os.getpid() and earlier.is_running():
            message = f"{out} is in use by the demo {earlier.run}, process {earlier.process}"
            raise OutputTakenError(message, hint="wait for it, or choose another --out")
        # Its logs are not in the receipt yet.
        own = [state / _COMMAND, *files_of_system(state)]
    else:
        # Any name in the folder of the logs shows whether a file is in its place.
        _LOGS.check(out / LOG_FOLDER / "gateway.log", *_logs_in(out))
    if state.is_file() or state.is_symlink():
        raise OutputTakenError(f"{state} exists, and a demo needs that name for a folder of its own")
    foreign = [path for path in sorted(state.glob("*")) if path not in own and not is_temporary(path)]
    if foreign:
        raise OutputTakenError(f"{foreign[0]} exists, and a demo needs {state} for its own files")


def _new_or_interrupted(out: Path | None, options: dict[str, str]) -> DemoFolder:
    """Return the newest interrupted demo with these options, or else a new one."""
    candidates = [out] if out else sorted(Path("runs").glob("demo-*"), reverse=True)
    for folder in candidates:
        demo = _unfinished_demo(folder)
        if demo and demo.options == options and not demo.is_running():
            return DemoFolder(demo.run, folder, continues=True)
    run = new_run_name("demo")
    return DemoFolder(run, out or Path("runs") / run, continues=False)


def _start_afresh(folder: Path) -> None:
    if (folder / RECORDING).exists():
        print_notice(
            f"{folder} has the results of an earlier run, which this one replaces when it ends. "
            "To keep them, press Ctrl-C, and choose another --out."
        )
    if _unfinished_demo(folder):
        _remove_state(folder)


def _remove_state(folder: Path) -> None:
    """Delete a demo's state, and also its folder if nothing else is in it."""
    for log in _logs_in(folder):
        _LOGS.adopt(log)
    state = folder / STATE_FOLDER
    # The command goes last, because it shows whose files these are.
    for path in (*files_of_system(state), state / _COMMAND):
        if path.is_dir():
            shutil.rmtree(path, ignore_errors=True)
        else:
            path.unlink(missing_ok=True)
    remove_half_written(state)
    # A demo that failed at once leaves nothing.
    with contextlib.suppress(OSError):
        state.rmdir()
        folder.rmdir()
