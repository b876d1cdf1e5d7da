"""Check the systemd units, and run their commands with the settings of docs/sites/services.md."""

from __future__ import annotations

import configparser
import contextlib
import re
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from string import Template

import psutil
import pytest

from fedbus.agents.runtime.connection import read_connection
from fedbus.bus.broker.cluster import free_ports
from tests.commands.conftest import ROOT, Running, Shell
from tests.commands.federation import STUDY, patients
from tests.conftest import wait_for

SERVICES = ROOT / "fedbus" / "services"
GUIDE = (ROOT / "docs/sites/services.md").read_text()
SYSTEMD_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"


def unit_text(name: str, root: Path) -> str:
    """Return a unit that uses this fedbus, and has its other files below ``root``."""
    text = (SERVICES / f"fedbus-{name}.service").read_text()
    text = re.sub(r"/(etc|var/lib)/fedbus", rf"{root}\g<0>", text)
    return text.replace("/opt/fedbus", sys.prefix)


class Service:
    """Starts a unit's command with the folder, variables and outputs that systemd would give it."""

    def __init__(self, shell: Shell, name: str) -> None:
        unit = configparser.ConfigParser(interpolation=None)
        unit.read_string(unit_text(name, shell.folder))
        self._unit = unit["Service"]
        self._shell = shell
        self.folder = Path(self._unit["WorkingDirectory"])
        self.folder.mkdir(parents=True)
        self.token_file = shell.folder / f"etc/fedbus/{name}.token"
        self.token_file.parent.mkdir(parents=True, exist_ok=True)
        self.settings: dict[str, str] = {}
        if documented := re.search(rf"(?s)/etc/fedbus/{name}.env <<END\n(.*?)END", GUIDE):
            self.settings = dict(line.split("=", 1) for line in documented[1].splitlines())

    async def start(self) -> Running:
        words = []
        for word in self._unit["ExecStart"].split():
            if word == "$OPTIONS":
                words += shlex.split(self.settings.get("OPTIONS", ""))
            else:
                words.append(Template(word).substitute(self.settings))
        variables = {"HOME": self.folder, "PATH": SYSTEMD_PATH, **self.settings}
        assignments = [f"{name}={value}" for name, value in variables.items()]
        line = shlex.join(["exec", "env", "-i", "-C", str(self.folder), *assignments, *words])
        if self._unit.get("StandardOutput") == "null":
            line += " >/dev/null"
        return await self._shell.start_program("sh", "-c", line)

    async def run(self, *words: str) -> str:
        """Run an operator's command in the service's folder, and return its output."""
        shell = Shell(self.folder)
        try:
            return await shell.run(*words)
        finally:
            await shell.close()
            (self.folder / "said-0.txt").unlink()


def public_text(running: Running) -> str:
    """Return what the journal and the list of processes show of a service."""
    main = psutil.Process(running.process.pid)
    commands = [shlex.join(main.cmdline())]
    for child in main.children(recursive=True):
        with contextlib.suppress(psutil.NoSuchProcess):
            commands.append(shlex.join(child.cmdline()))
    return "\n".join([running.said, *commands])


def token_in(text: str) -> str:
    return re.search(r"\bfb_[\w-]+", text)[0]


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="systemd-analyze is not installed")
@pytest.mark.parametrize("name", ["server", "site", "helper"])
def test_systemd_accepts_the_unit(name: str, tmp_path: Path) -> None:
    unit = tmp_path / f"fedbus-{name}.service"
    unit.write_text(unit_text(name, tmp_path))
    done = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    # A misspelt key only causes a warning. Other warnings can concern the machine's own units.
    assert unit.name not in done.stderr


@pytest.mark.chaos
async def test_services_finish_a_study_across_restarts_and_show_no_secret(shell: Shell) -> None:
    server, site, helper = (Service(shell, name) for name in ("server", "site", "helper"))
    (port,) = free_ports(1)
    url = f"http://127.0.0.1:{port}"
    data = shell.folder / "our patients.csv"
    patients(0).to_csv(data, index=False)
    for service in (server, site):
        (service.folder / "study.py").write_text(STUDY)
    server.settings["OPTIONS"] = f"--port {port} --nats-port 0"
    helper.settings["URL"] = url
    site.settings |= {"URL": url, "DATA": str(data)}
    site.settings["OPTIONS"] += " --code study.py"

    def started_instance():
        stored = read_connection(server.folder / ".fedbus")
        return stored if stored and not stored.nats_url.endswith(":4222") else None

    up = await server.start()
    instance = await wait_for(started_instance, within_s=90)
    site.token_file.write_text(token_in(await server.run("site", "invite", "bern")))
    helper.token_file.write_text(token_in(await server.run("token", "create", "--role", "help", "--name", "lyon")))
    await server.run("run", "start", "--name=heart", "--sites=all", "--code=study.py", "--rounds=2", "--start-round")
    assert await up.stop() == 0

    # The site and the helper boot before the server.
    bern = await site.start()
    lyon = await helper.start()
    await bern.says("cannot reach the coordinator")
    await lyon.says("cannot use")
    up = await server.start()
    await lyon.says("connected to")
    await bern.says("heart: waits for your decision")
    hold = site.folder / "hold-bern-2"
    hold.touch()
    await site.run("site", "approve", "heart")
    await wait_for((site.folder / "held-bern-2").exists, within_s=60)

    shown = "\n".join(map(public_text, (up, bern, lyon)))
    tokens = [site.token_file.read_text(), helper.token_file.read_text(), instance.page().partition("token=")[2]]
    for secret in (*tokens, instance.join_token, *instance.passwords.values()):
        assert secret not in shown

    bern.process.send_signal(signal.SIGKILL)
    await bern.ended()
    hold.unlink()
    bern = await site.start()
    await bern.says("the model of round 1 is in")

    # The site outlives its run. Its failure then counts towards the limit of starts.
    await server.run("site", "revoke", "bern")
    assert await bern.ended() == 1
    assert "the token is revoked" in bern.said
    assert await lyon.stop() == 0
