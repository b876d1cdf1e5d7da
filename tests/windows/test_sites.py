"""Sites and helpers on Windows take part in runs, beside sites on Linux."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import signal
from pathlib import Path

import numpy as np
import polars
import pytest
from PIL import Image

from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, UserJoined
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_USERS_DATA
from fedbus.data.dataset import load_dataset
from tests.commands.federation import STUDY, Federation, only, patients
from tests.commands.test_federation import pid_of, predictions
from tests.conftest import BuiltOnce, wait_for
from tests.support.table_files import write_xlsx
from tests.support.text_sites import built_encoder, write_messages
from tests.windows.conftest import WITHIN_S, Windows

pytestmark = pytest.mark.timeout(600)
CODE = ("--code", "study.py")


async def same_export(federation: Federation, run: str) -> Path:
    """Wait until bern and lyon have exported a run, compare their models, and return bern's folder."""
    events = await federation.until(run)
    assert {"bern", "lyon"} <= {*only(ModelEvaluated, events)[-1].users}
    for name in ("bern", "lyon"):
        await federation.sites[name].says(f"{run}: the model of round", within_s=WITHIN_S)
        assert "Traceback" not in federation.sites[name].said
    ours = federation.folder / "bern" / run / "model"
    theirs = federation.folder / "lyon" / run / "model"
    assert {path.name for path in ours.iterdir()} == {path.name for path in theirs.iterdir()}
    assert (ours / "inference.onnx").read_bytes() == (theirs / "inference.onnx").read_bytes()
    return ours


async def run_program(windows: Windows, model: Path) -> str:
    """Run the programs in an export's README that need no transformers."""
    programs = re.findall(r"(?s)```python\n(.*?)```", (model / "README.md").read_text())
    program = "".join(part for part in programs if "transformers" not in part)
    (model / "use.py").write_text(f"import os\nos.chdir(os.path.dirname(__file__))\n{program}")
    return await windows.run(str(model.relative_to(windows.shell.folder) / "use.py"), program="python")


@pytest.mark.usefixtures("programs_with_torch")
@pytest.mark.full
async def test_excel_and_parquet_on_windows_give_the_model_that_linux_gives(windows_with_extras: Windows) -> None:
    windows = windows_with_extras
    federation = await Federation.of(windows.shell, "bern", "lyon")
    folder = federation.folder
    # Windows' usual code page has no Ł.
    rows = patients(0).replace({"north": "Łódź"})
    write_xlsx(folder / "Łódź 1.xlsx", {"patients": [[*rows.columns], *rows.to_numpy().tolist()]})
    held_out = patients(4, 60).replace({"north": "Łódź"})
    polars.DataFrame(held_out.to_dict("list")).write_parquet(folder / "test.parquet")
    data = ("--data", "Łódź 1.xlsx", "--held-out", "test.parquet")
    bern = await windows.join(federation, "bern", *data, asks=True)
    await federation.join("lyon")
    federation.sites["bern"] = bern

    shown = await windows.run("site", "studies", "@summary", "-o", "bern")
    assert "Łódź" in shown
    assert 'fedbus site approve "@summary" --out bern' in shown
    await windows.run("site", "approve", "@summary", "-o", "bern")
    await bern.says("sent the summary")
    await windows.shell.run("site", "schema", "--label", "ill")

    async def approved(run: str, *options: str) -> Path:
        await federation.start(run, "--like", "schema.json", *options)
        await federation.until(run, UserJoined, user="bern", problem="undecided")
        await windows.run("site", "approve", run, "-o", "bern")
        return await same_export(federation, run)

    model = await approved("heart", "--rounds", "3", "--seed", "1")
    rows.head(3).to_csv(model / "rows.csv", index=False, lineterminator="\r\n")
    expected = [str(label) for label in predictions(model, rows.head(3)).argmax(1)]
    assert str(expected) in await run_program(windows, model)
    fit = await approved("fit", "--model", "linear")
    assert "Łódź" in (fit / "coefficients.csv").read_text()
    windows.press_ctrl_c("site join")
    assert await bern.ended() == 0
    assert "heart: round 3: sent an update" in await windows.run("site", "audit", "-o", "bern")
    assert not [*folder.glob("bern/heart/.*")]
    for written in (folder / "bern" / "sent.jsonl", fit / "coefficients.csv"):
        assert b"\r\r" not in written.read_bytes()

    # The same site goes on under Linux, and trains the same model.
    await federation.join("bern", *data)
    await federation.start("again", "--like", "schema.json", "--rounds", "3", "--seed", "1")
    again = await same_export(federation, "again")
    np.testing.assert_allclose(predictions(again, rows), predictions(model, rows), atol=1e-5)


async def test_own_code_and_a_helper_give_the_plain_model_under_masks_after_a_kill(windows: Windows) -> None:
    federation = await Federation.of(windows.shell, "bern", "lyon", "oslo")
    folder = federation.folder
    (folder / "crlf.py").write_text(STUDY, newline="\r\n")
    options = ("--data", "bern.csv", "--code", "crlf.py")
    token = (await windows.shell.run("token", "create", "--role", "help", "--name", "graz")).split()[0]
    helping = ("helper", "--name", "graz", "--gateway", federation.url)
    helper = await windows.start(*helping, FEDBUS_HELPER_TOKEN=token)
    await helper.says("waiting for runs", within_s=WITHIN_S)
    await windows.join(federation, "bern", *options)
    await asyncio.gather(federation.join("lyon", *CODE), federation.join("oslo", *CODE))
    assert "another helper uses" in await windows.run(*helping, "--token", token, code=1)
    second_site = ("site", "join", federation.url, "--token", federation.tokens["bern"], "-o", "bern", *options)
    assert "already running" in await windows.run(*second_site, code=2)
    await federation.start("plain", *CODE, "--rounds", "3", "--equal-weights")
    plain = await federation.until("plain")

    (folder / "hold-bern-2").touch()
    # No file on Windows can have this run's name.
    await federation.start("aux", *CODE, "--rounds", "3", "--masked", "--helper", "graz")
    await wait_for((folder / "held-bern-2").exists, within_s=WITHIN_S)
    assert windows.pythons("_fedbus_child")
    for process in (*windows.pythons("site join"), *windows.pythons("helper --name")):
        process.kill()
    await wait_for(lambda: not windows.pythons(), within_s=WITHIN_S)
    helper = await windows.start(*helping, "--token", token)
    bern = await windows.join(federation, "bern", *options)
    # They also outlast a lost connection.
    (folder / "hold-bern-3").touch()
    os.kill(pid_of(federation, "gateway"), signal.SIGKILL)
    (folder / "hold-bern-2").unlink()
    await wait_for((folder / "held-bern-3").exists, within_s=WITHIN_S)
    (folder / "hold-bern-3").unlink()
    masked = await federation.until("aux")
    assert only(ModelPublished, masked)[-1].model == only(ModelPublished, plain)[-1].model
    await bern.says(r"bern\_aux\model")

    assert "refused plain" in await windows.run("site", "refuse", "plain", "-o", "bern")
    await federation.start("PLAIN", *CODE)
    await bern.says("cannot tell the name PLAIN from that of the study plain")
    windows.press_ctrl_c("site join")
    windows.press_ctrl_c("helper --name")
    assert (await bern.ended(), await helper.ended()) == (0, 0)
    assert "Traceback" not in bern.said + helper.said
    assert "local-only: accuracy" in bern.said


@pytest.mark.full
async def test_photos_in_an_archive_train_the_shipped_model(windows_with_extras: Windows) -> None:
    windows = windows_with_extras
    federation = await Federation.of(windows.shell, "bern", "lyon")
    sample = load_dataset(DEFAULT_USERS_DATA)
    photos = federation.folder / "photos"
    for label in (1, 2):
        place = photos / sample.classes[label]
        place.mkdir(parents=True)
        for index in np.flatnonzero(np.equal(sample.labels, label))[:60]:
            photo = place / f"{index}.jpg"
            Image.fromarray(sample.examples[index].squeeze()).save(photo)
    shutil.make_archive(str(photos), "zip", photos)
    federation.sites["bern"] = await windows.join(federation, "bern", "--data", "photos.zip")
    await federation.join("lyon", "--data", "photos")
    assert federation.sent("bern")[0]["message"] == federation.sent("lyon")[0]["message"]
    await windows.shell.run("site", "schema")
    schema = federation.folder / "schema.json"
    schema.write_text(json.dumps(json.loads(schema.read_text()) | {"classes": sample.classes}))
    await federation.start("clothes", "--like", "schema.json", "--artifacts", str(DEFAULT_ARTIFACTS), "--rounds", "1")
    model = await same_export(federation, "clothes")
    shutil.copy(photo, model / "picture.jpg")
    assert (await run_program(windows, model)).splitlines()[-1] in sample.classes


@pytest.mark.full
async def test_texts_give_a_classifier(windows_with_extras: Windows, built_once: BuiltOnce) -> None:
    windows = windows_with_extras
    artifacts = built_encoder(built_once) / "artifacts"
    federation = await Federation.of(windows.shell, "bern", "lyon")
    for seed, name in enumerate(federation.tokens):
        write_messages(federation.folder / f"{name}.csv", seed)
    federation.sites["bern"] = await windows.join(federation, "bern", "--data", "bern.csv")
    await federation.join("lyon")
    await windows.shell.run("site", "schema", "--label", "label")
    await federation.start("texts", "--like", "schema.json", "--artifacts", str(artifacts), "--strategy", "class-sums")
    assert only(ModelEvaluated, await federation.until("texts"))[-1].updated.accuracy > 0.75
    await run_program(windows, await same_export(federation, "texts"))
