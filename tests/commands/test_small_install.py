"""A site with the small install learns at its start which extra it lacks, and then takes part in every kind of run."""

from __future__ import annotations

import asyncio
import shutil
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from fedbus.agents.gateway.site_wheel import pack_site_wheel
from fedbus.sites.examples.released_data import RELEASED
from tests.commands.conftest import Running, Shell
from tests.commands.federation import Federation
from tests.conftest import BuiltOnce
from tests.support.fits import cohort
from tests.support.own_code import python_from_pypi
from tests.support.pypi import install_from_pypi
from tests.support.table_files import write_xlsx
from tests.support.text_sites import built_encoder, write_messages

OTHERS = ("lyon", "oslo")
"""The sites with the whole of fedbus. A masked run needs three sites."""
LIKE_SCHEMA = ("--like", "schema.json")


@dataclass
class SmallSite:
    """The site bern, with an environment of its own."""

    federation: Federation
    wheel: Path
    python: Path

    async def start(self, *words: str) -> Running:
        # All commands share the compiled files, although the variables of tests may forbid writing them.
        command = str(self.python.with_name("fedbus"))
        return await self.federation.shell.start_program(command, *words, PYTHONPATH="", PYTHONDONTWRITEBYTECODE="")

    async def run(self, *words: str, code: int = 0) -> str:
        running = await self.start(*words)
        assert await running.ended(within_s=90) == code, running.said
        return running.said

    async def add_extra(self, extra: str, *needing: str) -> None:
        """Check that each of these data names the extra, and install it."""
        for data in needing:
            assert f"fedbus-site[{extra}]" in await self.run("site", "join", "--show", "--data", data, code=1)
        install_from_pypi(self.python, f"{self.wheel}[{extra}]")

    async def join(self, data: str, *options: str, asks: bool = False, of_all: tuple[str, ...] = ()) -> Running:
        """Start all sites anew with these data. Only bern gets the ``options``."""
        federation = self.federation
        for name, site in federation.sites.items():
            await site.stop()
            shutil.rmtree(federation.folder / name)
        if not asks:
            options = ("--no-ask", *options)
        shared = ("--data", data, *of_all)
        login = (federation.url, "--token", federation.tokens["bern"])
        bern = federation.sites["bern"] = await self.start("site", "join", *login, "-o", "bern", *shared, *options)
        await asyncio.gather(bern.says("is connected"), *(federation.join(name, *shared) for name in OTHERS))
        return bern

    async def train(self, run: str, *options: str) -> Path:
        await self.federation.start(run, *options)
        return await self.exported(run)

    async def exported(self, run: str) -> Path:
        """Wait for the export of a run, and return its folder."""
        bern = self.federation.sites["bern"]
        await bern.says(f"{run}/model", within_s=120)
        assert "No module named" not in bern.said
        return self.federation.folder / "bern" / run / "model"


@pytest.mark.large
@pytest.mark.timeout(900)
@pytest.mark.usefixtures("programs_with_torch")
@pytest.mark.full
async def test_each_extra_suffices_for_its_runs(shell: Shell, built_once: BuiltOnce) -> None:
    packed = pack_site_wheel()
    wheel = shell.folder / packed.name
    wheel.write_bytes(packed.content)
    python = python_from_pypi(shell.folder / ".small", wheel)
    site = SmallSite(await Federation.of(shell, "bern", *OTHERS), wheel, python)
    # One environment grows from step to step, because installing and compiling cost more than the runs.
    await with_own_code_and_helper(site, shell)
    await with_tables(site, shell)
    await with_texts(site, shell, built_encoder(built_once) / "artifacts")
    await with_photos(site, shell)


async def with_own_code_and_helper(site: SmallSite, shell: Shell) -> None:
    for words in ("--version", "--help", "site --help", "helper --help"):
        await site.run(*words.split())
    token = (await shell.run("token", "create", "--role", "help", "--name", "bern")).split()[0]
    helper = await site.start("helper", "--name", "bern", "--token", token, "--gateway", site.federation.url)
    await helper.says("waiting for runs")

    code = ("--code", "study.py")
    bern = await site.join("bern.csv", asks=True, of_all=code)
    assert "lacks the packages to read your file" in bern.said
    await site.federation.start("code", *code, "--rounds", "1", "--masked", "--helper", "bern")
    await bern.says("code: waits for your decision")
    await site.run("site", "approve", "code", "-o", "bern")
    assert (await site.exported("code") / "model.safetensors").exists()
    assert "sent an update" in await site.run("site", "audit", "-o", "bern")

    # A site that has held back small changes so far does not go on without that.
    await site.federation.sites["lyon"].stop()
    assert (shell.folder / "lyon" / RELEASED).exists()
    as_lyon = (site.federation.url, "--token", site.federation.tokens["lyon"], "-o", "lyon")
    assert "fedbus-site[tables]" in await site.run("site", "join", *as_lyon, "--data", "bern.csv", *code, code=1)


async def with_tables(site: SmallSite, shell: Shell) -> None:
    rows = cohort(0, "days", 900).dropna()
    write_xlsx(shell.folder / "rows.xlsx", {"rows": [list(rows), *rows.to_numpy().tolist()]})
    await site.add_extra("tables", "bern.csv", "rows.xlsx")

    await site.join("rows.xlsx")
    await shell.run("site", "schema", "--label", "days", "--event", "died")
    survival = await site.train("survival", *LIKE_SCHEMA, "--model", "linear", "--masked")
    assert (survival / "report.html").exists()
    # For a regression, the coordinator's report needs scipy.
    await shell.run("site", "schema", "--label", "dose")
    for model in ("linear", "additive"):
        await site.train(model, *LIKE_SCHEMA, "--model", model)
    await site.train("perceptron", *LIKE_SCHEMA, "--rounds", "1")

    bern = await site.join("rows.xlsx", "--epsilon", "8")
    await site.train("noisy", *LIKE_SCHEMA, "--model", "additive", "--row-epsilon", "7.5")
    await bern.says("exact scores that stay here, alone")


async def with_texts(site: SmallSite, shell: Shell, artifacts: Path) -> None:
    write_messages(shell.folder / "messages.csv", 0)
    await site.add_extra("texts", "messages.csv")
    await site.join("messages.csv")
    await shell.run("site", "schema", "--label", "label")
    await site.train("texts", *LIKE_SCHEMA, "--artifacts", str(artifacts), "--strategy", "class-sums")


async def with_photos(site: SmallSite, shell: Shell) -> None:
    random = np.random.default_rng(0)
    for name, brightest in {"dark": 100, "bright": 256}.items():
        folder = shell.folder / "pictures" / name
        folder.mkdir(parents=True)
        for number in range(60):
            Image.fromarray(random.integers(brightest, size=(16, 16, 3), dtype="u1")).save(folder / f"{number}.png")
    await site.add_extra("photos", "pictures")
    await site.join("pictures")
    await shell.run("site", "schema")
    await site.train("photos", *LIKE_SCHEMA, "--rounds", "1")
