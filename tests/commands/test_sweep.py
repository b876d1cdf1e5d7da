"""``fedbus sweep`` and ``fedbus compare`` as a person runs them."""

from __future__ import annotations

import json
import signal

from tests.commands.conftest import Shell
from tests.support.small_data import few_held_out


def small() -> str:
    """The settings of a run that takes less than a second."""
    return f"users = 2\nimages_per_user = 3\nrounds = 1\nsources.held_out = '{few_held_out()}'\n"


def digest_in(output: str) -> str:
    return next(line for line in output.splitlines() if line.startswith("digest of the models"))


async def test_a_killed_sweep_continues_and_ends_with_the_same_models(shell: Shell):
    (shell.folder / "paper.toml").write_text(f"{small()}seeds = 2\n[short]\nseeds = 1\n")
    listed = await shell.run("sweep", "paper.toml", "--dry-run")
    assert listed.splitlines() == ["seed 0", "seed 1", "2 runs, 2 to simulate"]
    killed = await shell.start("sweep", "paper.toml", "--workers", "1")
    await killed.says("1/2 seed 0: accuracy")
    killed.process.send_signal(signal.SIGKILL)
    await killed.ended()
    continued = await shell.run("sweep", "paper.toml", "--workers", "1")
    assert "1/2 seed 0: accuracy" in continued
    assert "(simulated before)" in continued
    assert (shell.folder / "runs/paper/results.csv").read_text().startswith("seeds,final_accuracy_mean,")
    state = json.loads((shell.folder / "runs/paper/sweep.json").read_text())
    assert [run["state"] for run in state["entries"][0]["runs"]] == ["done", "done"]
    again = await shell.run("sweep", "paper.toml")
    assert digest_in(again) == digest_in(continued)
    await shell.run("plot", "paper.toml", "--metric", "f1", "--x", "megabytes")
    assert (shell.folder / "figure.pdf").read_bytes().startswith(b"%PDF")


async def test_ctrl_c_ends_a_comparison_with_the_finished_seeds_and_keeps_them(shell: Shell):
    (shell.folder / "a.toml").write_text(small())
    comparing = await shell.start("compare", "a.toml", "a.toml", "--seeds", "1000", "--workers", "1")
    await comparing.says("2/1000 a, seed 1: accuracy", within_s=120)
    comparing.process.send_signal(signal.SIGINT)
    assert await comparing.ended() == 130
    assert "the difference is exactly 0" in comparing.said
    assert "A and B have the same settings" in comparing.said
    finished = await shell.run("compare", "a.toml", "a.toml", "--seeds", "2")
    assert finished.count("simulated before") == 2


async def test_a_sweep_with_a_failed_run_exits_with_1_and_names_it(shell: Shell):
    (shell.folder / "paper.toml").write_text(f"{small()}[grid]\nusers = [2000]\n")
    output = await shell.run("sweep", "paper.toml", code=1)
    assert "users 2000, seed 0: failed: 2000 users with 3 examples each need 6000" in " ".join(output.split())
    assert "1 run failed" in output


async def test_a_sweep_does_not_begin_if_its_tables_would_replace_another_file(shell: Shell):
    (shell.folder / "paper.toml").write_text(small())
    (shell.folder / "results.csv").write_text("mine\n")
    assert "results.csv exists, and fedbus has no record of writing it" in " ".join(
        (await shell.run("sweep", "paper.toml", "-o", ".", code=1)).split()
    )
    assert not (shell.folder / "runs").exists()


async def test_mistakes_are_explained(shell: Shell):
    assert "is not a strategy, a change or a file" in await shell.run("compare", "fedavg", "fedavgg", code=1)
    assert "has no setting proxima" in " ".join((await shell.run("compare", "fedavg", "proxima=1", code=1)).split())
    assert "use final, best, late" in await shell.run("sweep", "x.toml", "--metric", "speed", code=2)
