"""Start runs at sites in every way, and compare them with their rehearsal."""

import asyncio
import json
import re
from pathlib import Path

import pytest
from PIL import Image

import fedbus
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, UserEvaluated, UserJoined
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.agents.runtime.connection import read_connection
from fedbus.data.dataset import load_dataset
from fedbus.sites.learners.seed_secret import SECRET_FILE
from tests.commands.federation import Federation, only

GUIDE = Path(__file__).parents[2] / "docs/use/own_code.md"


def results(events):
    scores = only(UserJoined | UserEvaluated | ModelEvaluated, events)
    return [it.model for it in only(ModelPublished, events)], {it.model_dump_json(exclude={"run"}) for it in scores}


async def rehearsed(**settings):
    return results([event.data for event in (await asyncio.to_thread(fedbus.simulate, **settings)).events()])


@pytest.mark.large
async def test_all_ways_to_start_give_the_results_of_the_rehearsal(shell, monkeypatch):
    monkeypatch.chdir(shell.folder)
    federation = await Federation.of(shell, "oslo", "lyon", "bern")
    await federation.join_all("--code", "study.py")
    files = {name: f"{name}.csv" for name in federation.tokens}
    expected = await rehearsed(code="study.py", sites=files, rounds=2, equal_weights=True)

    said = await federation.start("heart", "--code", "study.py", "--rounds", "2", "--masked", "--param", "a.b=1")
    assert "heart: 3 sites (bern, lyon, oslo), 2 rounds" in said
    assert "not hidden" in said
    assert results(first := await federation.until("heart")) == expected
    assert first[0].config.params == {"a.b": 1}

    (shell.folder / "again.toml").write_text(await shell.run("run", "show", "heart", "--toml"))
    await shell.run("run", "start", "--name", "again", "--config", "again.toml", "--start-round")
    assert results(again := await federation.until("again")) == expected
    assert again[0].config_digest == first[0].config_digest

    for name, value in read_connection().env("operator").items():
        monkeypatch.setenv(name, value)
    async with fedbus.connect() as bus:
        await bus.start(name="plain", sites="all", code="study.py", rounds=2, equal_weights=True)
    assert results(await federation.until("plain")) == expected

    await shell.run("site", "revoke", "bern")
    for command, code, reason in (
        ("run start --from plain", 2, "'bern' is revoked"),
        ("run start --sites lyon,rome", 2, "among lyon, oslo"),
        ("simulate --from plain", 1, "run start --from plain"),
        ("fork plain --at 1", 1, "run start --from plain"),
    ):
        assert reason in await shell.run(*command.split(), code=code)
    said = await federation.start("rest", "--from", "plain", "--sites", "oslo,lyon", "--quorum", "2")
    assert "Only the model continues" in said
    assert "no local-only baseline" in said
    started, *rest, finished = await federation.until("rest")
    assert {event.alone for event in only(UserEvaluated, rest)} == {None}
    assert (started.config.sites, started.config.quorum.fraction) == (("lyon", "oslo"), 1)
    assert (started.base_model, finished.status) == (expected[0][-1], "completed")


@pytest.mark.full
async def test_the_training_function_of_the_guide_gives_the_same_bits_live(shell, monkeypatch):
    monkeypatch.chdir(shell.folder)
    federation = await Federation.of(shell, "lyon", "oslo")
    net, study = re.search(r"(?s)(# net.py.*?)```.*?```python\n(.*?)\nrun = ", GUIDE.read_text()).groups()
    (shell.folder / "net.py").write_text(net)
    (shell.folder / "study.py").write_text(study)
    sample, folders = load_dataset(DEFAULT_USERS_DATA), {name: f"{name}-photos" for name in federation.tokens}
    for index in range(600):
        folder = shell.folder / [*folders.values()][index % 2] / sample.classes[sample.labels[index]]
        folder.mkdir(parents=True, exist_ok=True)
        Image.fromarray(sample.examples[index].squeeze()).save(folder / f"{index}.png")
    await shell.run("artifacts", "build", "--model", "net.py:model", "--train", "full", "-o", "built")
    for name, photos in folders.items():
        # With an empty secret, a site has the seeds of a rehearsal.
        (shell.folder / name).mkdir(exist_ok=True)
        (shell.folder / name / SECRET_FILE).touch()
        await federation.join(name, "--code", "study.py", "--data", photos)
    await shell.run("site", "schema", "-o", "schema.json")
    schema = shell.folder / "schema.json"
    # The model has its classes in another order than the alphabet.
    schema.write_text(json.dumps(json.loads(schema.read_text()) | {"classes": sample.classes}))
    await federation.start(
        "own", "--code", "study.py", "--like", "schema.json", "--artifacts", "built", "--rounds", "2"
    )
    live = await federation.until("own")
    assert results(live) == await rehearsed(code="study.py", like="schema.json", model="built", sites=folders, rounds=2)
    last = only(ModelEvaluated, live)[-1]
    assert last.updated.loss < last.base.loss
