"""A fit at live sites."""

from __future__ import annotations

import re
import signal

import pandas as pd
import psutil
import pytest

from fedbus.agents.core.schemas.events import ModelPublished, UserEvaluated
from tests.commands.conftest import Shell
from tests.commands.federation import Federation, only
from tests.support.fits import assert_as_pooled, cohort

SITES = ("bern", "lyon", "oslo")
COX = ("--like", "survival.json", "--model", "linear")


@pytest.mark.full
async def test_sites_get_the_pooled_survival_model_with_masks_without_torch_and_without_an_absent_site(shell: Shell):
    federation = await Federation.of(shell, *SITES)
    tables = [cohort(seed, "days", 200 + 100 * seed) for seed in range(3)]
    for name, rows in zip(SITES, tables, strict=True):
        rows.to_csv(shell.folder / f"{name}.csv", index=False)
    await federation.join_all()
    hint = await shell.run("site", "schema", "--label", "days", "--event", "died", "-o", "survival.json")
    assert "--like survival.json --model linear" in hint

    assert "until it has converged" in await federation.start("risk", *COX)
    plain = await federation.until("risk")
    await federation.start("masked", *COX, "--masked")
    masked = await federation.until("masked")
    assert [it.model for it in only(ModelPublished, masked)] == [it.model for it in only(ModelPublished, plain)]
    await federation.sites["lyon"].says("masked/model")
    model = shell.folder / "lyon" / "masked" / "model"
    assert_as_pooled(pd.read_csv(model / "coefficients.csv"), tables, "days")
    assert {"report.html", "inference.onnx", "README.md"} <= {file.name for file in model.iterdir()}
    await shell.run("verify", "masked")
    await shell.run("record", "masked", "-o", "masked.jsonl.gz")
    await shell.run("replay", "masked.jsonl.gz")
    agents = psutil.Process(federation.up.process.pid).children(recursive=True)
    for process in (*agents, psutil.Process(federation.sites["lyon"].process.pid)):
        assert not any("libtorch" in mapped.path for mapped in process.memory_maps())

    await shell.run("run", "start", "--name", "two", "--from", "risk", "--quorum", "2", "--deadline", "1")
    await federation.until("two", UserEvaluated, user="oslo")
    federation.sites["oslo"].process.send_signal(signal.SIGKILL)
    await shell.run("round", "start", "two")
    await federation.until("two")
    report = await shell.run("report", "two", "-o", "two")
    assert "The fit went on without oslo." in report
    assert re.search(r"oslo +373 +\d+ +– +–", report)
    assert_as_pooled(pd.read_csv(shell.folder / "two" / "coefficients.csv"), tables[:2], "days")
