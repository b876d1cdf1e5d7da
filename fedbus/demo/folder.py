"""Manage the folder of ``fedbus demo``, so that the same command can continue a demo that was interrupted."""

from __future__ import annotations

import contextlib
import hashlib
import json
import re
import shutil
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path

from pydantic import BaseModel, ConfigDict, ValidationError

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.setting_tables import Settings, flat
from fedbus.artifacts.errors import ManifestError
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.broker.store_format import STORE_FORMAT
from fedbus.bus.process.files import is_temporary, link_or_copy, remove_half_written, write_atomically
from fedbus.bus.process.folder_format import read_format
from fedbus.bus.process.folder_locks import FolderBusyError, claimed
from fedbus.bus.process.outputs import Output, OutputTakenError
from fedbus.bus.process.private import private_folder
from fedbus.bus.process.receipts import RECEIPT
from fedbus.data.dataset import HELD_OUT, JOURNAL_NAME, MANIFEST_NAME, SCHEMA_NAME, USERS, read_manifest
from fedbus.data.errors import DatasetError
from fedbus.demo.outputs import check_demo_outputs
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.models.default import MODEL_FOLDER
from fedbus.preparing.raw_sources import STAMP
from fedbus.requests.given_classes import given_classes
from fedbus.requests.manifest_cache import manifest_in
from fedbus.requests.request import new_run_name
from fedbus.requests.sources import RunSources
from fedbus.runs.lookup import DATA_FOLDER, RECORDING
from fedbus.system import AGENTS
from fedbus.system.local_system import files_of_system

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
_EARLIER_DATA = ".fedbus-earlier-data"
"""Folder in ``STATE_FOLDER`` for ``EarlierData``."""
_REPLACED = "replaced"
"""Folder in ``STATE_FOLDER`` with the state of an interrupted run, until the run that replaces it has started."""
_RUNS = Path("runs")
_FOLDERS = (USERS, HELD_OUT, MODEL_FOLDER, "")
_WHOLE = "whole"
"""File that marks a complete copy."""


class _Demo(BaseModel):
    """A demo that has not ended: its run and its options.

    ``inputs`` is a digest of its examples and of a person's labels, once these are prepared.
    """

    model_config = ConfigDict(frozen=True)

    run: str
    options: dict[str, str]
    inputs: str | None = None


class DemoFolder:
    """The locked folder of a demo. Until ``note_start``, all changes to it can be taken back.

    Attributes:
        continues: whether the folder has an interrupted demo with the same options.
    """

    def __init__(self, out: Path, options: dict[str, str], new_run: str, listener: PreparationListener) -> None:
        self.out = out
        self.logs = out / LOG_FOLDER
        self._listener = listener
        self.state = out / STATE_FOLDER
        self._interrupted = _unfinished_demo(out)
        same = self._interrupted if self._interrupted and self._interrupted.options == options else None
        self.continues = same is not None
        self._record = same or _Demo(run=new_run, options=options)
        self.run = self._record.run
        self._earlier_data = EarlierData(out / DATA_FOLDER, self.state / _EARLIER_DATA)
        self._replaces_run = False
        self._has_started = False

    def open(self) -> None:
        """Clear up after a killed demo, and say what this one is going to replace."""
        private_folder(self.state)
        self._leave_data_to_results()
        _delete(self.state / _REPLACED)
        self._earlier_data.keep()
        if self._interrupted is None:
            _save(self.out, self._record)
        if self._interrupted and not self.continues:
            self._listener.warn(
                f"{self.out} has an interrupted run with other options, which this one replaces when it starts."
            )
        elif not self.continues and (self.out / RECORDING).exists():
            self._listener.warn(
                f"{self.out} has the results of an earlier run, which this one replaces when it ends. "
                "To keep them, press Ctrl-C, and choose another --out."
            )

    def keep_or_restart(self, sources: RunSources) -> bool:
        """Return whether an interrupted run goes on. It starts again, and says so, if it lacks these inputs."""
        inputs = _digest_of(sources)
        if self._record.inputs:
            is_current = self._record.inputs == inputs
        else:
            # The run has either not started, or is from a version that kept no digest.
            is_current = not any(true.is_reviewed for true in sources.true_labels)
        goes_on = self.continues and is_current
        if goes_on:
            self._listener.note(f"{self.run}: continuing this run, which was interrupted")
        elif self.continues:
            self._listener.note(f"{self.run}: starting this run again, with the present data and labels")
        if self._interrupted and not goes_on:
            self._set_run_aside()
        _save(self.out, self._record.model_copy(update={"inputs": inputs}))
        return goes_on

    def note_start(self) -> None:
        """Keep this run from here on, and give up the interrupted one that it replaces."""
        self._has_started = True
        self._replaces_run = False
        _delete(self.state / _REPLACED)

    def note_results(self) -> None:
        """Give up the data of earlier results, because these are about to be replaced."""
        self._earlier_data.drop()

    def close_interrupted(self) -> None:
        """Keep what the same command needs to continue."""
        self._take_run_back()
        self._leave_data_to_results()

    def close_failed(self) -> None:
        """Keep a run that has progress. Without one, leave the folder as it was."""
        if self._has_started:
            self.close_interrupted()
        else:
            self._take_run_back()
            self._earlier_data.restore()
        if self._has_started or self.continues:
            self._listener.warn(
                f"{self.run} keeps its progress. Mend the following, and type the same command to continue. "
                f"To start anew, delete {self.state}."
            )
        elif self._interrupted is None:
            self.close_finished()

    def close_finished(self) -> None:
        """Delete the state."""
        self._earlier_data.drop()
        _adopt_logs(self.out)
        # The command goes last, because it shows whose files these are.
        _delete(*files_of_system(self.state), self.state / _COMMAND)
        remove_half_written(self.state)

    def _leave_data_to_results(self) -> None:
        """Give earlier results their data back. A demo that continues prepares its own again."""
        if (self.out / RECORDING).exists():
            self._earlier_data.restore()
        else:
            self._earlier_data.drop()

    def _set_run_aside(self) -> None:
        _adopt_logs(self.out)
        (self.state / _REPLACED).mkdir()
        for path in files_of_system(self.state):
            path.rename(self.state / _REPLACED / path.name)
        self._replaces_run = True

    def _take_run_back(self) -> None:
        if self._interrupted is None or not self._replaces_run:
            return
        _delete(*files_of_system(self.state))
        _save(self.out, self._interrupted)
        for path in files_of_system(self.state / _REPLACED):
            path.rename(self.state / path.name)
        _delete(self.state / _REPLACED)


@contextlib.contextmanager
def demo_folder(
    out: Path | None, settings: Settings, listener: PreparationListener | None = None
) -> Iterator[DemoFolder]:
    """Yield the folder of a demo, which no other demo can use meanwhile.

    ``KeyboardInterrupt`` from the block counts as an interruption. So does OutputTakenError, after which the same
    command writes the results.

    Args:
        out: the folder that the operator has chosen.
        settings: the options that determine the run. A demo continues only with the same ones.

    Raises:
        FolderBusyError: another command writes into the folder. Nothing has changed then.
        OutputTakenError: a foreign or an edited file is in the way. Nothing has changed then.
    """
    options = {name: str(value) for name, value in flat(settings)}
    if entries := Draft(settings).get(fields.CLASSES):
        # The file of the classes may have been edited, so its content counts instead of its name.
        options[fields.CLASSES.path] = json.dumps(asdict(given_classes(entries, Path())))
    run = new_run_name("demo")
    with contextlib.ExitStack() as lock:
        out = _lock(out, lock) if out else _lock_interrupted(options, lock) or _lock(_RUNS / run, lock)
        check_demo_outputs(out)
        _check_working_files(out)
        lock.callback(_remove_empty, out / STATE_FOLDER)
        demo = DemoFolder(out, options, run, listener or PreparationListener())
        try:
            demo.open()
            yield demo
        except KeyboardInterrupt, OutputTakenError:
            demo.close_interrupted()
            raise
        except BaseException:
            demo.close_failed()
            raise
        demo.close_finished()


def _lock(out: Path, stack: contextlib.ExitStack) -> Path:
    """Claim a demo's folder until the stack is closed, and return it. New folders that stay empty are removed then."""
    if file := next(filter(Path.is_file, (out, *out.parents)), None):
        raise OutputTakenError(f"{file} is not a folder")
    stack.enter_context(claimed(out))
    new_folders = [folder for folder in (out / DATA_FOLDER, out) if not folder.exists()]
    stack.callback(_remove_empty, *new_folders)
    return out


def _lock_interrupted(options: dict[str, str], stack: contextlib.ExitStack) -> Path | None:
    """Lock the folder of the newest interrupted demo with these options, and return it."""
    for folder in sorted(_RUNS.glob("demo-*"), reverse=True):
        demo = _unfinished_demo(folder)
        if demo and demo.options == options:
            with contextlib.suppress(FolderBusyError):
                return _lock(folder, stack)
    return None


def _digest_of(sources: RunSources) -> str:
    digest = hashlib.sha256(repr(sources.true_labels).encode())
    for folder in sources.datasets:
        manifest = manifest_in(folder)
        digest.update(manifest.model_dump_json(include={"classes", "entries"}).encode())
        digest.update("".join(part.sha256 for part in manifest.parts).encode())
    return digest.hexdigest()


def _save(out: Path, record: _Demo) -> None:
    write_atomically(out / STATE_FOLDER / _COMMAND, record.model_dump_json().encode())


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
    if state.is_file() or state.is_symlink():
        raise OutputTakenError(f"{state} exists, and a demo needs that name for a folder of its own")
    read_format(state, STORE_FORMAT)
    own = [state / _EARLIER_DATA]
    if _unfinished_demo(out):
        # Its logs are not in the receipt yet.
        own += [state / _COMMAND, state / _REPLACED, *files_of_system(state)]
    else:
        # Any name in the folder of the logs shows whether a file is in its place.
        _LOGS.check(out / LOG_FOLDER / "gateway.log", *_logs_in(out))
    foreign = [path for path in sorted(state.glob("*")) if path not in own and not is_temporary(path)]
    if foreign:
        raise OutputTakenError(f"{foreign[0]} exists, and a demo needs {state} for its own files")


def _adopt_logs(out: Path) -> None:
    for log in _logs_in(out):
        _LOGS.adopt(log)


def _delete(*paths: Path) -> None:
    for path in paths:
        if path.is_dir():
            shutil.rmtree(path, ignore_errors=True)
        else:
            path.unlink(missing_ok=True)


def _remove_empty(*folders: Path) -> None:
    for folder in folders:
        with contextlib.suppress(OSError):
            folder.rmdir()


class EarlierData:
    """A copy, in the folder ``copy``, of what a preparation may replace in the folder ``data``.

    The results of an earlier demo need their datasets and model for exports. A demo without results puts them back.
    """

    def __init__(self, data: Path, copy: Path) -> None:
        self._data = data
        self._copy = copy

    def keep(self) -> None:
        """Make the copy. Links suffice, because a preparation gives new content a new file."""
        self.drop()
        for name in _FOLDERS:
            (self._copy / name).mkdir(parents=True, exist_ok=True)
            for file in _prepared_files(self._data / name):
                link_or_copy(file, self._copy / name / file.name)
        (self._copy / _WHOLE).touch()

    def restore(self) -> None:
        """Undo all preparations since ``keep``, if there is a copy, and drop that."""
        if (self._copy / _WHOLE).exists():
            for name in _FOLDERS:
                _restore(self._copy / name, self._data / name)
        self.drop()

    def drop(self) -> None:
        """Delete the copy."""
        (self._copy / _WHOLE).unlink(missing_ok=True)
        shutil.rmtree(self._copy, ignore_errors=True)


def _restore(copy: Path, folder: Path) -> None:
    present = _prepared_files(folder)
    for file in present:
        file.unlink()
    for file in _prepared_files(copy):
        folder.mkdir(parents=True, exist_ok=True)
        (folder / file.name).unlink(missing_ok=True)
        link_or_copy(file, folder / file.name)
    if present:
        with suppress(OSError):
            folder.rmdir()


def _prepared_files(folder: Path) -> list[Path]:
    """Return the files of a dataset or a model. With ``--out .``, the folder may have the operator's own files too."""
    names = {STAMP, RECEIPT}
    for description in (MANIFEST_NAME, JOURNAL_NAME):
        with suppress(DatasetError, OSError):
            dataset = read_manifest(folder / description)
            names |= {description, *(part.path for part in dataset.parts)}
            if dataset.table is not None:
                names.add(SCHEMA_NAME)
    with suppress(ManifestError, OSError):
        names |= {MANIFEST_NAME, *(file.path for file in load_manifest(folder, verify=False).files.values())}
    return [folder / name for name in sorted(names) if (folder / name).is_file()]
