"""A coordinator and its sites, each a ``fedbus`` command, with made-up patients."""

from __future__ import annotations

import asyncio
import json
import re
from dataclasses import dataclass, field
from pathlib import Path

import httpx2
import numpy as np
import pandas as pd

from fedbus.agents.core.schemas.events import RunFinished
from fedbus.bus.schemas.envelope import parse_event
from tests.commands.conftest import Running, Shell

STUDY = """
import pathlib, time
import numpy as np

def initial():
    return {"coef": np.zeros(2), "intercept": np.zeros(1)}

def load(path):
    rows = np.genfromtxt(path, delimiter=",", names=True, usecols=("age", "pressure", "ill"))
    rows = np.nan_to_num(np.c_[(rows["age"] - 55) / 10, (rows["pressure"] - 130) / 15, np.ones(len(rows)), rows["ill"]])
    return rows[30:], rows[:30]

def train(parameters, task):
    while pathlib.Path(f"hold-{task.user}-{task.round}").exists():
        pathlib.Path(f"held-{task.user}-{task.round}").touch()
        time.sleep(0.02)
    if pathlib.Path(f"break-{task.user}").exists():
        raise ValueError("cannot read the patient Zebulon")
    x, y = task.examples[:, :3], task.examples[:, 3]
    return (parameters - x.T @ (1 / (1 + np.exp(-x @ parameters)) - y) / len(y)).astype("float32")

def evaluate(parameters, task):
    logits, y = task.examples[:, :3] @ parameters, task.examples[:, 3]
    return {"accuracy": ((logits > 0) == y).mean(), "loss": (np.logaddexp(0, logits) - y * logits).mean()}
"""
"""A logistic regression. The file ``hold-SITE-ROUND`` holds up a task, and ``break-SITE`` makes it raise."""


def patients(seed: int, count: int = 150) -> pd.DataFrame:
    """Return rows whose wards and missing values depend on the seed."""
    random = np.random.default_rng(seed)
    age, pressure = random.normal(52 + 2 * seed, 10, count).round(3), random.normal(130, 15, count).round(3)
    ill = (age - 55) / 10 + (pressure - 130) / 15 + random.normal(0, 0.6, count) > 0
    pressure[random.random(count) < 0.03 * seed] = np.nan
    ward = random.choice(["north", "south", "east", "west", "annex"][seed % 4 :][:2], count)
    return pd.DataFrame({"age": age, "pressure": pressure, "ward": ward, "ill": ill.astype(int)})


@dataclass
class Federation:
    """Each site has the table ``NAME.csv``, and writes into the folder ``NAME``."""

    shell: Shell
    up: Running
    url: str = ""
    tokens: dict[str, str] = field(default_factory=dict)
    sites: dict[str, Running] = field(default_factory=dict)
    _admin: str = ""

    @classmethod
    async def of(cls, shell: Shell, *names: str) -> Federation:
        """Start the coordinator, invite the sites, and write their tables and ``study.py``."""
        return await cls.around(shell, await shell.start("up", "--port", "0", "--nats-port", "0"), *names)

    @classmethod
    async def around(cls, shell: Shell, up: Running, *names: str) -> Federation:
        """Do as ``of`` does, with a coordinator that is starting already."""
        federation = cls(shell, up)
        await federation.up.says("Start a run")
        await federation.invite(*names)
        federation._admin = (await shell.run("token", "create", "--role", "admin")).split()[0]
        (shell.folder / "study.py").write_text(STUDY)
        for seed, name in enumerate(names):
            patients(seed, 150 + 20 * seed).to_csv(shell.folder / f"{name}.csv", index=False)
        return federation

    @property
    def folder(self) -> Path:
        return self.shell.folder

    def data_of(self, name: str) -> str:
        return f"{name}.csv"

    async def invite(self, *names: str) -> None:
        lines = re.findall(r"fedbus site join (\S+) --token (\S+)", await self.shell.run("site", "invite", *names))
        self.url = lines[0][0]
        self.tokens |= {name: token for name, (_, token) in zip(names, lines, strict=True)}

    async def join(self, name: str, *options: str, asks: bool = False, url: str = "") -> Running:
        """Start a site that needs no approvals. With ``asks``, it has the default, and so needs them."""
        if not asks:
            options = ("--no-ask", *options)
        words = ("--token", self.tokens[name], "--data", self.data_of(name), "-o", name, *options)
        self.sites[name] = await self.shell.start("site", "join", url or self.url, *words)
        await self.sites[name].says("is connected")
        return self.sites[name]

    async def join_all(self, *options: str, asks: bool = False, url: str = "") -> None:
        await asyncio.gather(*(self.join(name, *options, asks=asks, url=url) for name in self.tokens))

    async def start(self, run: str, *options: str) -> str:
        return await self.shell.run("run", "start", "--name", run, "--sites", "all", "--start-round", *options)

    def http(self, token: str = "") -> httpx2.AsyncClient:
        headers = {"Authorization": f"Bearer {token or self._admin}"}
        return httpx2.AsyncClient(base_url=self.url, headers=headers, timeout=120, trust_env=False)

    async def until(self, run: str, kind: type = RunFinished, *, token: str = "", **fields: object) -> list:
        """Return the run's events up to the first one of this class with these values."""
        events = []
        async with asyncio.timeout(120), self.http(token) as http, http.stream("GET", f"/runs/{run}/events") as feed:
            async for line in feed.raise_for_status().aiter_lines():
                if line.startswith('data: {"specversion"'):
                    events.append(data := parse_event(line[6:].encode()).data)
                    if isinstance(data, kind) and all(getattr(data, name) == it for name, it in fields.items()):
                        return events
                    assert not isinstance(data, RunFinished), data
        raise AssertionError("the feed has ended")

    def sent(self, name: str) -> list[dict]:
        """Return the entries of a site's log that are messages."""
        entries = map(json.loads, (self.folder / name / "sent.jsonl").read_text().splitlines())
        return [entry for entry in entries if entry["to"]]


def only(kind: type, events: list) -> list:
    return [data for data in events if isinstance(data, kind)]
