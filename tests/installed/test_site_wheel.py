"""An invitation is all that a site needs: its line installs a small fedbus from the coordinator, which then trains."""

from __future__ import annotations

import asyncio
import re
import shlex
import shutil
import sys
import venv
from pathlib import Path
from urllib.parse import urlsplit

import polars
import pytest

from fedbus.agents.core.schemas.events import ModelPublished
from tests.commands.conftest import Running, Shell
from tests.commands.conftest import shell as shell
from tests.commands.federation import Federation, only
from tests.installed.conftest import site_packages
from tests.installed.isolation import can_isolate, isolated
from tests.support.pypi import installer_variables

pytestmark = [pytest.mark.large, pytest.mark.timeout(600)]
OWN_CODE_MB = 110
TABLES_MB = 300
README_PROGRAM = """
import pathlib, shutil
shutil.copy("../../../bern.csv", "rows.csv")
exec(pathlib.Path("README.md").read_text().split("```python")[1].split("```")[0])
"""


class InvitedSite:
    """An empty environment, and a terminal that finds no other program: no git, Node or compiler."""

    def __init__(self, shell: Shell) -> None:
        self.shell = shell
        self.environment = shell.folder / "env"
        self.programs = self.environment / "bin"
        venv.create(self.environment, symlinks=True)

    async def pip(self, line: str) -> Running:
        words = [sys.executable, "-m", "pip", "--python", str(self.programs / "python"), *shlex.split(line)[1:]]
        variables = installer_variables() | {"PATH": str(self.programs), "PIP_ONLY_BINARY": ":all:"}
        log = self.shell.folder / "pip.log"
        with log.open("wb") as output:
            process = await asyncio.create_subprocess_exec(
                *words, cwd=self.shell.folder, env=variables, stdout=output, stderr=output
            )
        await process.wait()
        return Running(process, log)

    async def install(self, line: str) -> None:
        pip = await self.pip(line)
        assert await pip.ended() == 0, pip.said

    async def start(self, line: str) -> Running:
        return await self.shell.start_program(*shlex.split(line), PATH=str(self.programs), PYTHONPATH="")

    async def output(self, line: str, *, code: int = 0) -> str:
        command = await self.start(line)
        assert await command.ended(within_s=90) == code, command.said
        assert "Traceback" not in command.said
        return command.said


async def test_an_invited_site_installs_little_and_trains_with_own_code_and_with_a_table(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    invitation = await shell.run("site", "invite", "bern")
    (install,) = re.findall(r"^pip install .*", invitation, re.MULTILINE)
    (join,) = re.findall(r"^fedbus site join .*", invitation, re.MULTILINE)
    join = join.replace(" FILE", " bern.csv -o bern")
    site = InvitedSite(shell)

    # pip refuses a wheel that is not the one of the invitation.
    refused = await site.pip(re.sub(r"sha256=\w+", "sha256=" + "0" * 64, install))
    assert await refused.ended() == 1
    assert "DO NOT MATCH THE HASHES" in refused.said

    await site.install(install.replace("[tables]", ""))
    assert megabytes_of(site.environment) <= OWN_CODE_MB
    version = (await site.output("fedbus --version")).split()[1]
    assert f"/fedbus_site-{version}-" in install
    assert "fedbus-site[tables]" in await site.output(join, code=1)
    await site.output("python -c 'from fedbus import FedbusError, RunConfig, UserTask, events, strategies'")
    for line in ("fedbus --help", "fedbus --help-all", "fedbus site --help"):
        assert not re.search("demo|invite", await site.output(line))
    assert (await site.output("fedbus site --help")).count("At a site") == 3
    assert "go to the folder" in await site.output("fedbus site audit", code=2)
    for command in ("fedbus up", "fedbus site invite oslo"):
        assert "needs the whole fedbus" in await site.output(command, code=1)

    bern = await site.start(f"{join} --no-ask --code study.py --run own")
    await federation.join("lyon", "--code", "study.py", "--run", "own")
    await bern.says("is connected")
    await federation.start("own", "--code", "study.py", "--rounds", "2")
    assert [each.updates for each in only(ModelPublished, await federation.until("own"))] == [2, 2]
    assert await bern.ended(within_s=60) == 0, bern.said
    assert await federation.sites["lyon"].ended(within_s=60) == 0

    await site.install(install)
    assert megabytes_of(site.environment) <= TABLES_MB
    forget = ("--forget", "code", "--forget", "run")
    polars.read_csv(shell.folder / "bern.csv").write_parquet(shell.folder / "bern.parquet")
    missing = await site.output("fedbus site join --show --data bern.parquet", code=1)
    assert re.search(r"fedbus-site\[parquet\] .*\n.*pip install .*polars", missing)
    (shell.folder / "bern.dta").write_text("<stata_dta>")
    assert "fedbus-site[spss-stata-sas]" in await site.output("fedbus site join --show --data bern.dta", code=1)
    bern = await site.start(f"{join} {shlex.join(forget)}")
    lyon = await federation.join("lyon", *forget)
    await bern.says("is connected")
    await site.output("fedbus site approve @summary -o bern")
    await bern.says("sent the summary")
    await shell.run("site", "schema", "--label", "ill")
    await federation.start("heart", "--like", "schema.json", "--model", "linear")
    await bern.says("heart: waits for your decision")
    await site.output("fedbus site approve heart -o bern")
    for each in (bern, lyon):
        await each.says("heart: the model")
    assert exported(shell.folder / "bern") == exported(shell.folder / "lyon")
    assert "report.html" in exported(shell.folder / "bern")
    assert "150 predictions" in await site.output("fedbus model predict bern/heart/model bern.csv -o predictions.csv")

    await bern.stop()

    # Somebody has installed it over another version of the whole fedbus.
    other = site_packages(site.programs) / "fedbus-0.3.0.dist-info"
    other.mkdir()
    (other / "METADATA").write_text("Metadata-Version: 2.4\nName: fedbus\nVersion: 0.3.0\n")
    assert "[mixed_versions]" in await site.output("fedbus site studies -o bern", code=1)
    shutil.rmtree(other)

    if not can_isolate():
        pytest.skip("all but the last check have passed, which needs strace and a network namespace")
    await check_that_it_reaches_only_its_coordinator(federation, site, join)


async def check_that_it_reaches_only_its_coordinator(federation: Federation, site: InvitedSite, join: str) -> None:
    """Train a network with the newest onnxruntime, and predict with the exported program."""
    shell = federation.shell
    port = urlsplit(federation.url).port
    await federation.start("net", "--like", "schema.json", "--rounds", "1")
    (shell.folder / "predict.py").write_text(README_PROGRAM)
    join += " --no-ask --run net"
    script = f"export PATH={site.programs}; {join} && cd bern/net/model && python ../../../predict.py"
    async with isolated(shell, port, ("/bin/sh", "-c", script)) as bern:
        assert await bern.running.ended(within_s=120) == 0, bern.running.said
    assert re.search(r"\['[01]', '[01]'", bern.running.said)
    assert bern.addresses() == {f"127.0.0.1:{port}"}
    # onnxruntime would keep its device id and its queue of events here.
    assert {name for name in bern.files() if not name.startswith(".cache/fedbus/")} == set()


def megabytes_of(folder: Path) -> float:
    """Add up the sizes of the files. The space that they take on the disk depends on the file system."""
    return sum(path.lstat().st_size for path in folder.rglob("*") if path.is_file()) / 1e6


def exported(folder: Path) -> set[str]:
    return {path.name for path in (folder / "heart" / "model").iterdir()}
