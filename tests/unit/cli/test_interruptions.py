"""Every command that writes can be stopped at any moment, leaves one whole result, and can be repeated."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
from dataclasses import dataclass
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fedbus.bus.process.folder_locks import FolderBusyError, claimed
from fedbus.bus.process.receipts import RECEIPT
from fedbus.cli.main import app
from fedbus.experiments.running.recordings import CLAIMS
from tests import warm_python
from tests.support.disturbed import State, state_of
from tests.support.small_data import few_held_out
from tests.unit.cli.test_outputs import COMMANDS, inputs, words_of
from tests.unit.data.pictures import picture, save

__all__ = ["inputs"]


@dataclass(frozen=True)
class Case:
    """A command, and the replacement in it that gives another result, which it then has to replace."""

    command: str
    earlier: tuple[str, str] = ("", "")
    is_claiming: bool = False
    is_exact: bool = True
    """Whether it always writes the same bytes."""
    is_whole: bool = True
    """False for a command that keeps its progress, or writes files that stand alone."""


OTHER_RUN = ("{inputs}/run", "{inputs}/other")
OTHER_TABLE = ("table.csv", "other.csv")
OTHER_SEED = (" -o ", " --seed 5 -o ")
SMALL = "--users 2 --rounds 1 --workers 1 --held-out {held_out}"
CASES = {
    "model": Case(COMMANDS["model"], OTHER_RUN, is_claiming=True),
    "report": Case(COMMANDS["report"] + " --photos", OTHER_RUN, is_claiming=True, is_exact=False),
    "simulate": Case(COMMANDS["simulate"], OTHER_SEED, is_claiming=True, is_exact=False),
    "fit": Case(COMMANDS["fit"], OTHER_TABLE, is_claiming=True, is_exact=False),
    "fork": Case("fork {inputs}/other --at 1 --workers 1 -o {out}", is_claiming=True, is_exact=False),
    "evaluate": Case(COMMANDS["evaluate"], ("shard", "other"), is_claiming=True),
    "tables": Case(COMMANDS["tables"]),
    "prepare": Case(COMMANDS["prepare"], OTHER_TABLE, is_claiming=True),
    "divide": Case(COMMANDS["prepare"] + " --held-out 0.2", (" --held-out 0.2", ""), is_claiming=True),
    "pictures": Case("data prepare {inputs}/pictures -o {out}", is_claiming=True, is_whole=False),
    "import": Case("data import-json {inputs}/json -o {out}", is_claiming=True, is_whole=False),
    "sample": Case("data sample text -o {out}", is_claiming=True),
    "export": Case(COMMANDS["export"], ("{users}", "{held_out}"), is_claiming=True),
    "artifacts": Case(
        "artifacts build --model {inputs}/net.py:model --train full -o {out}",
        (":model", ":other"),
        is_claiming=True,
        is_exact=False,
    ),
    "logins": Case(COMMANDS["logins"] + " --force", is_claiming=True, is_exact=False),
    "package": Case(COMMANDS["package"]),
    "unpacked": Case(COMMANDS["package"] + " --unpacked"),
    "partition": Case(COMMANDS["partition"], OTHER_SEED, is_whole=False),
    "duplicates": Case(COMMANDS["duplicates"]),
    "labels": Case(COMMANDS["labels"], is_exact=False),
    "schema": Case(COMMANDS["schema"], OTHER_TABLE),
    "users": Case(COMMANDS["users"], OTHER_RUN),
    "predict": Case(COMMANDS["predict"], OTHER_RUN),
    "plot": Case(COMMANDS["plot"], OTHER_RUN),
    "replay": Case("replay {inputs}/other/recording.jsonl.gz --strategy median -o {out}/models.csv"),
    "compare": Case(f"compare fedavg median --seeds 1 {SMALL} -o {{out}}", is_exact=False, is_whole=False),
    "sweep": Case("sweep {inputs}/sweep.toml --workers 1 -o {out}", is_claiming=True, is_exact=False, is_whole=False),
    "folds": Case(
        "cross-validate --data {inputs}/persons --folds 2 --rounds 1 --workers 1 -o {out}",
        is_exact=False,
        is_whole=False,
    ),
    "audit": Case("audit-privacy {inputs}/other -o {out}/audit.png", is_exact=False),
}
SWEEP = """
seeds = 1
rounds = 1
users = 2
sources.held_out = "{held_out}"
[[runs]]
name = "FedAvg"
"""
NETWORKS = """
import fedbus, torch
def model(values=4):
    torch.manual_seed(0)
    return fedbus.Model(torch.nn.Linear(values, 2), fedbus.Vectors(values), classes=["a", "b"])
def other():
    return model(5)
"""
NOTES = "notes.txt"


@pytest.fixture(scope="module")
def sources(inputs: Path) -> Path:
    """Add the inputs of the earlier results."""
    shutil.copy(inputs / "shard.safetensors", inputs / "other.safetensors")
    (inputs / "other.csv").write_text((inputs / "table.csv").read_text().replace("dose", "weight").replace(".5", ".1"))
    save(picture(2), inputs / "pictures" / "2.png")
    header, *rows = (inputs / "table.csv").read_text().splitlines()
    with_persons = (f"p{number % 4},{row}" for number, row in enumerate(rows))
    (inputs / "persons.csv").write_text("\n".join([f"person,{header}", *with_persons]))
    (inputs / "sweep.toml").write_text(SWEEP.format(held_out=few_held_out()))
    (inputs / "net.py").write_text(NETWORKS)
    for command in (
        "data prepare {inputs}/persons.csv --user person -o {out}/persons",
        f"simulate {SMALL} --rounds 2 --seed 5 --include all -o {{out}}/other",
        "data export {held_out} -o {out}/json",
    ):
        run(command, inputs, inputs)
    return inputs


def run(command: str, sources: Path, out: Path) -> None:
    result = CliRunner().invoke(app, words_of(command, sources, out))
    assert result.exit_code == 0, (result.exception, result.output)


def disturbed(case: Case, sources: Path, out: Path, how: str, number: int = 0) -> tuple[int, str]:
    """Run a command as ``tests.support.disturbed`` does, and return its exit code and what it has printed."""
    log = out.parent.with_suffix(".log")
    words = ["tests.support.disturbed", how, str(number), str(out), *words_of(case.command, sources, out)]
    server = warm_python.of_checkout(warm_python.WITH_TORCH if case is CASES["artifacts"] else "")
    return asyncio.run(server.start(sources, words, os.environ, log).wait()), log.read_text()


def prepared(case: Case, sources: Path, tmp_path: Path, place: str) -> Path:
    """Return a folder for attempts to copy. Its ``out`` is missing, has an earlier result, or also a user's file."""
    start = tmp_path / "start"
    start.mkdir()
    if place != "missing":
        run(case.command.replace(*case.earlier), sources, start / "out")
    if place == "shared":
        (start / "out" / NOTES).write_text("mine")
    return start


def verdict(state: State, old: State, new: State) -> str:
    """Say which result a folder has. Files can differ between two runs, so every one that is not old counts as new."""
    if (state or {}) == (old or {}):
        return "old"
    state, old, new = state or {}, old or {}, new or {}
    outdated = {name for name in old if new.get(name) != old[name]}
    kept = {name for name in outdated if state.get(name) == old[name]}
    if not kept:
        return "new" if state.keys() == new.keys() else "part"
    return "part" if state.items() <= old.items() else "mixed"


def leftovers(out: Path) -> list[Path]:
    hidden = [path for path in out.rglob(".*") if path.name not in (RECEIPT, CLAIMS)]
    return [*hidden, *(path for path in out.parent.iterdir() if path != out)]


@pytest.mark.in_ci("model-own", "simulate-missing")
@pytest.mark.parametrize("place", ["missing", "own", "shared"])
@pytest.mark.parametrize("name", CASES)
def test_a_stopped_command_leaves_one_result_and_can_be_repeated(
    name: str, place: str, sources: Path, tmp_path: Path
) -> None:
    case = CASES[name]
    start = prepared(case, sources, tmp_path, place)
    old = state_of(start / "out")
    out = shutil.copytree(start, tmp_path / "watched") / "out"
    code, printed = disturbed(case, sources, out, "watch")
    assert code == 0, printed
    new = state_of(out)
    states = json.loads(printed.splitlines()[-1])
    verdicts = [verdict(state, old, new) for state in states]
    if case.is_whole:
        assert set(verdicts) <= ({"old", "part", "new"} if place == "shared" else {"old", "new"})
    last = len(states) - 1
    changed = next((step for step, found in enumerate(verdicts) if found != "old"), last // 2)
    stops = {
        "missing": [("SIGKILL", changed // 2), ("SIGKILL", changed), ("SIGINT", changed - 1)],
        "own": [("SIGKILL", changed - 1), ("SIGKILL", changed), ("SIGTERM", changed // 2)],
        "shared": [("SIGKILL", min(changed + 1, last)), ("SIGTERM", changed)],
    }
    for how, step in stops[place]:
        out = shutil.copytree(start, tmp_path / f"{how}-{step}") / "out"
        code, printed = disturbed(case, sources, out, how, step)
        assert code != 0 or how != "SIGKILL"
        assert "Traceback" not in printed
        if case.is_whole and not (place == "shared" and how == "SIGKILL"):
            assert verdict(state_of(out), old, new) in ("old", "new"), (how, step)
        run(case.command, sources, out)
        assert leftovers(out) == [], (how, step)
        repeated = state_of(out)
        assert repeated == new if case.is_exact else set(repeated) == set(new)


@pytest.mark.in_ci("model", "predict", "compare")
@pytest.mark.parametrize("name", CASES)
def test_a_limit_on_file_sizes_is_named_and_changes_nothing(name: str, sources: Path, tmp_path: Path) -> None:
    case = CASES[name]
    run(case.command, sources, tmp_path / "whole")
    largest = max((tmp_path / "whole" / file).stat().st_size for file in state_of(tmp_path / "whole"))
    out = tmp_path / "limited" / "out"
    out.parent.mkdir()
    code, printed = disturbed(case, sources, out, "limit", largest // 2)
    *_, message, hint = printed.splitlines()
    assert (code, "Traceback" in printed) == (1, False), printed
    assert message.startswith("fedbus: cannot write /"), printed
    assert ("File too large" in message, "ulimit -f" in hint) == (True, True)
    if case.is_whole:
        assert os.listdir(out.parent) == []


@pytest.mark.parametrize("name", [name for name, case in CASES.items() if case.is_claiming])
def test_a_second_command_on_a_folder_is_refused(name: str, sources: Path, tmp_path: Path) -> None:
    with claimed(tmp_path / "out"):
        result = CliRunner().invoke(app, words_of(CASES[name].command, sources, tmp_path / "out"))
    assert isinstance(result.exception, FolderBusyError), result.output
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize("name", [name for name, case in CASES.items() if "{inputs}" in case.command])
def test_a_command_that_lacks_its_input_leaves_nothing(name: str, tmp_path: Path) -> None:
    result = CliRunner().invoke(app, words_of(CASES[name].command, tmp_path, tmp_path / "runs" / "out"))
    assert result.exit_code != 0
    assert os.listdir(tmp_path) == []


def test_the_lock_of_a_folder_within_the_source_is_no_skipped_file(tmp_path: Path) -> None:
    save(picture(1), tmp_path / "1.png")
    result = CliRunner().invoke(app, ["data", "prepare", str(tmp_path), "-o", str(tmp_path / "out")])
    assert (result.exit_code, "skipped" in result.output) == (0, False)
