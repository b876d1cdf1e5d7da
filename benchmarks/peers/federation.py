"""Run one client app at three sites: ``python -m benchmarks.peers.federation FRAMEWORK PYTHON ROUNDS FOLDER``.

FRAMEWORK is ``fedbus`` or ``flower-deployed``, and PYTHON the interpreter that has Flower. FOLDER holds
``initial.npz``. It gets the last model as ``model.bin``, and a ``Federated`` as ``rounds.json``.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pydantic import BaseModel

import fedbus
from benchmarks.peers.flower.processes import deployed
from benchmarks.peers.runner import SAMPLE_S, SAMPLE_SHARE, descendants, memory_of
from benchmarks.peers.table import OURS
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished
from fedbus.agents.runtime.connection import BrokerDiscovery
from fedbus.bus.client import Bus
from fedbus.bus.schemas.payload import OPERATOR

APP = Path(__file__).absolute().parent / "flower" / "site_app"
SITES = ("bern", "lyon", "oslo")
INITIAL = "initial.npz"
MODEL = "model.bin"
ROUNDS = "rounds.json"
_FEDBUS = (sys.executable, "-m", "fedbus")


class Federated(BaseModel):
    """What a run measured.

    Attributes:
        times: when the server had the model of each round, and then when it had all scores, in seconds.
        losses: the sites' pooled loss after each round.
        server_bytes: the largest sampled memory (PSS) of the server's processes together, with the files they map.
    """

    times: list[float]
    losses: list[float]
    server_bytes: int = 0

    @property
    def later_round_s(self) -> float:
        """The time from the first round's model to the last scores, divided by the rounds in between."""
        return (self.times[-1] - self.times[0]) / (len(self.times) - 2)


@contextlib.contextmanager
def _sampled(server: int) -> Iterator[list[int]]:
    """Yield a growing list of the memory of a process and its descendants."""
    samples: list[int] = []
    ended = threading.Event()

    def sample() -> None:
        while not ended.is_set():
            began = time.thread_time()
            samples.append(sum(map(memory_of, [server, *descendants(server)])))
            ended.wait(max(SAMPLE_S, (time.thread_time() - began) / SAMPLE_SHARE))

    threading.Thread(target=sample).start()
    try:
        yield samples
    finally:
        ended.set()


def _with_flower(python: str, rounds: int) -> Federated:
    with deployed(python, len(SITES)) as (server, run), _sampled(server) as memory:
        run(APP, f'folder="{Path.cwd()}" rounds={rounds} sites={len(SITES)}')
    return Federated.model_validate_json(Path(ROUNDS).read_text()).model_copy(update={"server_bytes": max(memory)})


def _with_fedbus(python: str, rounds: int) -> Federated:
    # These variables could name another broker or gateway.
    for name in [name for name in os.environ if name.startswith(("NATS_", "FEDBUS_"))]:
        del os.environ[name]
    with contextlib.ExitStack() as stack:

        def start(*words: str, **options: Any) -> subprocess.Popen[str]:
            process = stack.enter_context(subprocess.Popen([*_FEDBUS, *words], text=True, **options))
            stack.callback(process.terminate)
            return process

        up = start("up", "--port", "0", "--nats-port", "0", stdout=subprocess.PIPE)
        if not any("Start a run" in line for line in up.stdout or ()):
            sys.exit("fedbus up has failed")
        memory = stack.enter_context(_sampled(up.pid))
        code = ("--code", f"flower:{APP}")
        invited = subprocess.check_output([*_FEDBUS, "site", "invite", *SITES], text=True)
        for site, line in zip(SITES, re.findall(r"site join \S+ --token \S+", invited), strict=True):
            own_cache = os.environ | {"XDG_CACHE_HOME": str(Path(site, "cache").absolute())}
            # The app reads no data.
            start(*line.split(), *code, "--no-ask", "--python", python, "--data", ".", "--out", site, env=own_cache)
        # Flower neither clips updates nor lets a site train alone.
        options = f"--sites all --initial {INITIAL} --rounds {rounds} --strategy fedavg --clip-to-median 0 --skip-alone"
        subprocess.run(
            [*_FEDBUS, "run", "start", "--name", "race", *code, *options.split(), "--start-round"], check=True
        )
        return asyncio.run(_follow("race")).model_copy(update={"server_bytes": max(memory)})


async def _follow(name: str) -> Federated:
    async with fedbus.connect() as session:
        run = await session.get_run(name)
        await run.wait()
        events = [(event.time.timestamp(), event.data) async for event in run.events()]
    models = [(seconds, data.model) for seconds, data in events if isinstance(data, ModelPublished)]
    evaluations = [(seconds, data) for seconds, data in events if isinstance(data, ModelEvaluated)]
    trained = [(seconds, score) for seconds, score in evaluations if score.round > 0]
    _, last_model = models[-1]
    async with Bus.connect(BrokerDiscovery(OPERATOR).settings, name="benchmark") as bus:
        await bus.objects.fetch_to(last_model, Path(MODEL))
    scores = sorted((score for _, score in trained), key=lambda score: score.round)
    losses = [score.updated.loss or 0.0 for score in scores]
    model_times = [seconds for seconds, _ in models]
    last_score_time, _ = trained[-1]
    return Federated(times=[*model_times, last_score_time], losses=losses)


def main() -> None:
    """Run the federation, and write its results."""
    framework, python, rounds, folder = sys.argv[1:]
    os.chdir(folder)
    Path(ROUNDS).write_text(
        (_with_fedbus if framework == OURS else _with_flower)(python, int(rounds)).model_dump_json()
    )


if __name__ == "__main__":
    main()
