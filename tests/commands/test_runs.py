"""Runs are listed, shown, started again from what is shown, and cancelled so that every part drops them."""

from __future__ import annotations

import json
import tomllib
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.run_config import LEARNING_RATE_DECAY, LabellingSpec, QuorumSpec
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.manifest import load_manifest
from fedbus.requests.parsing import RunFileError
from fedbus.requests.run_toml import as_toml
from tests.commands.conftest import Shell
from tests.conftest import wait_for
from tests.support.builders import config, run_started
from tests.support.run_options import run_in_file

START = ("run", "start", "--users", "3", "--examples", "2", "--rounds", "2")


async def up(shell: Shell, *options: str) -> None:
    running = await shell.start("up", "--port", "0", "--nats-port", "0", *options)
    await running.says("Stop with Ctrl-C")


async def events(shell: Shell, run: str) -> list[dict[str, object]]:
    said = await shell.run("record", run, "-o", f"{run}.jsonl")
    assert run in said
    return [json.loads(line) for line in (shell.folder / f"{run}.jsonl").read_text().splitlines()]


@pytest.mark.timeout(180)
@pytest.mark.large
async def test_runs_are_listed_shown_and_started_again(shell: Shell) -> None:
    await up(shell)
    assert "no runs" in await shell.run("run", "list")
    options = ("--encoding", "int8", "--grace", "1.5", "--partition", "iid", "--attack", "sign-flip", "--ditto", "1")
    await shell.run(*START, "--name", "shop", *options)
    await shell.run(*START, "--name", "demo-20261124-101820-378c")
    listed = (await shell.run("run", "list", COLUMNS="60")).splitlines()
    assert [line.split()[0] for line in listed] == ["run", "shop", "demo-20261124-101820-378c"]
    assert listed[0].split() == ["run", "started", "status", "rounds", "accuracy"]
    assert listed[1].split()[2:4] in (["labelling", "0/2"], ["waiting", "0/2"])
    assert max(map(len, listed)) <= 60
    shown = await shell.run("run", "show", "shop")
    assert "3 with 2 images" in shown
    assert "truth, 5% wrong on purpose" in shown
    assert "int8" in shown
    assert "sign-flip by 20% of the users" in shown
    assert "ditto 1" in " ".join(shown.split())
    (shell.folder / "shop.toml").write_text(await shell.run("run", "show", "shop", "--toml"))
    await shell.run("run", "start", "--name", "again", "--config", "shop.toml")
    first, second = [json.loads(await shell.run("run", "show", run, "--json")) for run in ("shop", "again")]
    assert {**first, "run": ""} == {**second, "run": ""}
    assert "run_unknown" in await shell.run("run", "show", "nobody", code=1)
    assert "has not produced a model yet" in await shell.run(
        "model", "export", "shop", "-o", "model", "--format", "raw"
    )
    said = await shell.run("run", "start", "--config", "shop.toml", "--users", "4", code=2)
    assert "--users belongs in the file" in said


async def test_who_starts_a_second_fedbus_in_a_folder_is_told_of_the_first(shell: Shell) -> None:
    await up(shell)
    page = await shell.run("dashboard")
    said = await shell.run("up", "--port", page.split(":")[2].split("/")[0], code=1)
    assert "fedbus is already running here: `fedbus dashboard` prints its address" in " ".join(said.split())
    assert await shell.run("dashboard") == page


@pytest.mark.large
async def test_a_cancelled_run_is_dropped_by_every_agent_and_client(shell: Shell) -> None:
    await up(shell)
    client = await shell.start("client", "--native", "1")
    await client.says("connected to")
    await shell.run(
        "run", "start", "--users", "4", "--examples", "20", "--epochs", "100", "--name", "long", "--start-round"
    )
    (log,) = await wait_for(lambda: list((shell.folder / ".fedbus" / "logs").glob("*-native-1.log")), within_s=30)

    async def at_work() -> bool:
        found = [json.loads(line) for line in (await shell.run("clients", "--json")).splitlines()]
        return any(one["leases"] for one in found)

    await wait_for(at_work, within_s=60)
    clients = (await shell.run("clients", COLUMNS="60")).splitlines()
    assert clients[0].split() == ["current"]
    assert clients[1].split() == ["client", "engine", "GFLOP/s", "tasks", "since"]
    assert max(map(len, clients)) <= 60
    assert "long is cancelled" in await shell.run("run", "cancel", "long", "--reason", "a mistake")
    await wait_for(lambda: "task revoked: the run is cancelled" in log.read_text(), within_s=30)

    async def idle() -> bool:
        return not await at_work()

    await wait_for(idle, within_s=30)
    assert "cancelled: a mistake" in await shell.run("run", "show", "long")
    assert "long is cancelled" in await shell.run("run", "cancel", "long")
    assert "no runs" in await shell.run("run", "list", "--open")
    # Everything goes on with the next run.
    await shell.run(
        "run", "start", "--users", "2", "--examples", "2", "--rounds", "1", "--name", "next", "--start-round"
    )
    assert "completed" in await shell.run("watch", "next")
    assert "has already ended: completed" in await shell.run("run", "cancel", "next", code=1)
    ends = [one for one in await events(shell, "long") if "run.finished" in json.dumps(one)]
    assert len(ends) == 1


def test_every_setting_survives_the_way_through_a_file(tmp_path: Path) -> None:
    wanted = config(rounds=7, users=9, fraction=0.5, grace_s=2.0, deadline_s=33.0, extensions=5).model_copy(
        update={
            "labelling": LabellingSpec(
                provider="openai", model='with "quotes" and \\', images_per_request=7, error_rate=0
            ),
            "max_update_norm": 1.5,
            "over_norm": "clip",
            "seed": 2**32 - 1,
            "fraction": 0.25,
        }
    )
    path = tmp_path / "run.toml"
    path.write_text(as_toml(run_started(wanted)))
    assert run_in_file(path).config == wanted


def test_a_file_has_the_documented_names() -> None:
    settings = config().model_copy(update={"max_update_norm": 1.0})
    training = settings.training.model_copy(update={"select": "mismatched"})
    written = tomllib.loads(as_toml(run_started(settings.model_copy(update={"training": training}))))
    assert written["examples_per_user"] == settings.images_per_user
    assert (written["norm_action"], written["training"]["train_on"]) == ("reject", "misclassified")
    assert not {"images_per_user", "over_norm", "select"} & {*written, *written["training"]}


def test_clipping_to_the_median_is_switched_off_with_0(tmp_path: Path) -> None:
    path = tmp_path / "run.toml"
    path.write_text("clip_to_median = 0\n")
    assert run_in_file(path).config.clip_to_median is None


def test_what_a_file_leaves_out_has_its_default(tmp_path: Path) -> None:
    path = tmp_path / "run.toml"
    path.write_text("rounds = 3\n[quorum]\nfraction = 0.5\n[sources]\npartition = 'iid'\n")
    read = run_in_file(path)
    assert (read.config.rounds, read.config.users, read.config.quorum) == (3, 100, QuorumSpec(fraction=0.5))
    assert read.config.training.learning_rate == load_manifest(DEFAULT_ARTIFACTS).optimizer.learning_rate
    assert read.config.training.learning_rate_decay == LEARNING_RATE_DECAY


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("round = 3", "no setting round"),
        ("[quorum]\nshare = 1", "no setting quorum.share"),
        ("data = 'x'", "data belongs under sources"),
        ("rounds = 0", "rounds"),
        ("rounds = 'many'", "rounds"),
        ("quorum = 1", "quorum"),
        ("training = 1", "settings"),
        ("[objects]\ndataset = 'x'", "dataset"),
        ("[sources]\nfolder = 'x'", "folder"),
        ("rounds", "not a valid TOML file"),
        pytest.param(f"users = {'[' * 1_000}{']' * 1_000}", "more than 50 levels", id="nested lists"),
        pytest.param(f"{'a.' * 50}a = 1", "more than 50 levels", id="nested tables"),
        pytest.param(f"users = {'[' * 49}{']' * 49}", "valid integer", id="deepest allowed"),
        pytest.param(f"users = {'1' * 5_000}", "not a valid TOML file", id="long number"),
    ],
)
def test_a_file_that_says_what_no_run_has_is_refused_in_words(text: str, said: str, tmp_path: Path) -> None:
    path = tmp_path / "run.toml"
    path.write_text(text)
    with pytest.raises(RunFileError, match=said):
        run_in_file(path)


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("user = 3", "did you mean users? there are "),
        ("[training]\nepoch = 2", "did you mean epochs? there are "),
        ("epochs = 2", "did you mean training.epochs? there are "),
        ("epoch = 2", "did you mean training.epochs? there are "),
        ("learning_rate = 0.1", "did you mean training.learning_rate? there are "),
        ("[training]\nrounds = 2", "did you mean rounds outside of [training]? there are "),
        ("source = 'x'", "did you mean sources? there are "),
        ("zzz = 1", "there are "),
    ],
)
def test_a_misspelt_setting_is_refused_with_a_similar_one(text: str, hint: str, tmp_path: Path) -> None:
    path = tmp_path / "run.toml"
    path.write_text(text)
    with pytest.raises(RunFileError) as refused:
        run_in_file(path)
    assert refused.value.hint.startswith(hint)


def test_a_file_that_is_not_there_is_refused_in_words(tmp_path: Path) -> None:
    with pytest.raises(RunFileError, match="cannot be read"):
        run_in_file(tmp_path / "none.toml")
