"""Train on the heart disease data of four hospitals, with the rows and the split of FLamby (arXiv 2210.04620).

Usage: ``python -m benchmarks.heart FOLDER``, with the files ``processed.*.data`` of UCI's data set 45. It needs Linux,
``unshare``, ``ip``, ``openssl`` and scikit-learn. The coordinator and each site have a network namespace of their own.

Further sites measure the baselines: each trains alone on the rows of one hospital or of all, and tests on all.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import os
import re
import ssl
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from statistics import mean

import httpx2
import pandas as pd

from benchmarks import needs
from benchmarks.common import write
from fedbus.agents.core.schemas.events import ModelEvaluated, RunFinished, UserEvaluated
from fedbus.bus.schemas.envelope import parse_event
from fedbus.data.sites.schema_files import read_schema

HOSPITALS = {"cleveland": (199, 104), "hungarian": (172, 89), "switzerland": (30, 16), "va": (85, 45)}
"""FLamby's numbers of training rows and of held-out ones."""
COPIES = 1
"""A test row of Long Beach is also one of its training rows, so that site does not score it."""
BASELINES = ("one-place", *(f"only-{name}" for name in HOSPITALS))
COLUMNS = ["age", "sex", "cp", "trestbps", "chol", "fbs", "restecg", "thalach", "exang", "oldpeak", "disease"]
SETTINGS = {
    "tuned": (20, "--optimizer sgd --learning-rate 0.03 --weight-decay 0.01"),
    "flamby": (50, "--optimizer adamw --learning-rate 0.001"),
    "defaults": (20, ""),
}
"""Rounds, and the optimizer of a logistic regression. docs/measurements/reproductions.md explains the choices."""
DECAY = 0.85
"""The decay of the learning rate, with which the settings were chosen."""
MODEL = "import fedbus, torch\ndef model(): return fedbus.Model(torch.nn.Linear({0}, 1), fedbus.Vectors({0}))\n"
BUILD = "artifacts build --data schema.json --model model.py:model --train full -o logistic"
HUB = "10.77.0.1"
"""The coordinator's address, which exists only in the namespaces of this program."""
FEDBUS = (sys.executable, "-m", "fedbus")


def data_folder(name: str) -> Path:
    """Return the absolute path of the folder with the hospitals' files. Exit if one is missing."""
    folder = Path(name).resolve()
    if not all((folder / f"processed.{hospital}.data").is_file() for hospital in HOSPITALS):
        raise SystemExit(f"{folder} must contain the four files processed.*.data of archive.ics.uci.edu/dataset/45.")
    return folder


def write_tables(folder: Path) -> None:
    """Write ``SITE.csv`` and ``SITE-test.csv`` for all hospitals and baselines."""
    split = needs.sklearn("model_selection").train_test_split
    tables = {}
    for name, sizes in HOSPITALS.items():
        rows = pd.read_csv(
            folder / f"processed.{name}.data", names=COLUMNS, usecols=[*range(10), 13], na_values="?"
        ).dropna()
        rows["disease"] = (rows.disease > 0).astype(int)
        for category in ("cp", "restecg"):
            rows[category] = rows[category].map("type {:.0f}".format)
        strata = rows.disease if rows.disease.value_counts().min() > 2 else None
        tables[name] = split(rows, train_size=0.66, test_size=1 - 0.66, random_state=43, stratify=strata)
        if tuple(map(len, tables[name])) != sizes:
            sys.exit(f"{name} has other rows than in FLamby")
    joined = [pd.concat(parts) for parts in zip(*tables.values(), strict=True)]
    tables |= {"one-place": joined} | {f"only-{name}": (tables[name][0], joined[1]) for name in HOSPITALS}
    for name, (training, test) in tables.items():
        training.to_csv(f"{name}.csv", index=False)
        test.to_csv(f"{name}-test.csv", index=False)


async def fedbus(words: str) -> str:
    """Run a command of the coordinator, and return its output."""
    done = await asyncio.to_thread(subprocess.run, [*FEDBUS, *words.split()], capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"fedbus {words}: {done.stderr}")
    return done.stdout


async def write_schema() -> None:
    """Write ``schema.json``. As in FLamby, a cholesterol or blood pressure of 0 counts as a value."""
    await fedbus("site schema --label disease")
    file = Path("schema.json")
    schema = json.loads(file.read_text())
    columns = {column["name"]: column for column in schema["columns"]}
    columns["chol"]["accept"] = ["codes", "differences"]
    columns["trestbps"]["accept"] = ["codes"]
    file.write_text(json.dumps(schema))


def start(stack: contextlib.AsyncExitStack, name: str, ready: str, *command: str) -> None:
    """Start a process that ends with the stack, and wait until it prints ``ready``."""
    log = Path(f"{name}.log")
    process = stack.enter_context(
        subprocess.Popen(command, stdout=stack.enter_context(log.open("w")), stderr=subprocess.STDOUT)
    )
    stack.callback(process.terminate)
    deadline = time.monotonic() + 300
    while ready not in log.read_text():
        if process.poll() is not None or time.monotonic() > deadline:
            raise RuntimeError(f"{name} does not start: {log.read_text()}")
        time.sleep(0.1)


async def join(stack: contextlib.AsyncExitStack, names: list[str]) -> str:
    """Invite sites, and start each in a new namespace with a link to the coordinator's. Return the gateway's URL."""
    invitations = re.findall(r"join (\S+) --token (\S+)", await fedbus(f"site invite {' '.join(names)}"))
    for name, (_, token) in zip(names, invitations, strict=True):
        number = [*HOSPITALS, *BASELINES].index(name) + 2
        hub = os.getpid()
        network = (
            f"ip link add eth0 type veth peer name site{number} netns {hub}; ip link set eth0 up; "
            f"ip address add 10.77.0.{number}/24 dev eth0; nsenter -t {hub} -n ip link set site{number} master hub up; "
            'FEDBUS_GATEWAY_CA=cert.pem exec "$@"'
        )
        words = f"site join https://{HUB} --token {token} --data {name}.csv --held-out {name}-test.csv"
        command = *FEDBUS, *words.split(), "--no-ask", "--min-count", "1", "-o", name
        await asyncio.to_thread(
            start, stack, name, "is connected", "unshare", "-n", "sh", "-ec", network, "sh", *command
        )
    return str(invitations[0][0])


async def serve_https(port: int) -> asyncio.Server:
    """Pass encrypted connections on to the gateway, as a proxy does."""

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(1 << 16):
                writer.write(data)
                await writer.drain()

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.CancelledError):
            answers, requests = await asyncio.open_connection("127.0.0.1", port)
            await asyncio.gather(copy(reader, requests), copy(answers, writer))

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("cert.pem", "key.pem")
    return await asyncio.start_server(forward, HUB, 443, ssl=tls)


async def last_round(
    http: httpx2.AsyncClient, run: str, rounds: int, options: str
) -> tuple[ModelEvaluated, list[UserEvaluated]]:
    """Carry out a run, and return the pooled scores of its last round, and those of each site."""
    options += f" --rounds {rounds} --learning-rate-decay {DECAY}"
    await fedbus(f"run start --name {run} --like schema.json --start-round {options}")
    answers = []
    async with http.stream("GET", f"/runs/{run}/events") as feed:
        async for line in feed.raise_for_status().aiter_lines():
            data = parse_event(line[6:].encode()).data if line.startswith('data: {"specversion"') else None
            if isinstance(data, UserEvaluated) and data.round == rounds:
                answers.append(data)
            elif isinstance(data, ModelEvaluated) and data.round == rounds:
                return data, answers
            elif isinstance(data, RunFinished):
                break
    raise RuntimeError(f"the run {run} has ended without the scores of its last round")


async def measure(seeds: int, settings: list[str]) -> dict[str, list[float]]:
    """Return the accuracies on all held-out rows in percent, for each seed."""
    results = defaultdict[str, list[float]](list)
    async with contextlib.AsyncExitStack() as stack:
        start(stack, "up", "Start a run", *FEDBUS, "up", "--port", "8080", "--nats-port", "0")
        token = (await fedbus("token create --role admin")).split()[0]
        stack.callback((await serve_https(8080)).close)
        url = await join(stack, [*HOSPITALS])
        await write_schema()
        await join(stack, [*BASELINES])
        Path("model.py").write_text(MODEL.format(read_schema(Path("schema.json"))[0].values))
        http = await stack.enter_async_context(
            httpx2.AsyncClient(base_url=url, headers={"Authorization": f"Bearer {token}"}, timeout=300)
        )
        for seed in range(seeds):
            for name in settings:
                (rounds, optimizer), options = SETTINGS[name], ""
                if optimizer:
                    await fedbus(f"{BUILD} {optimizer} --seed {seed}")
                    options = "--artifacts logistic --epochs 1 --batch-size 4"
                options += f" --seed {seed} --sites "
                pooled, hospitals = await last_round(http, f"{name}-{seed}", rounds, options + ",".join(HOSPITALS))
                _, others = await last_round(http, f"{name}-{seed}-alone", rounds, options + ",".join(BASELINES))
                assert pooled.images == sum(size for _, size in HOSPITALS.values()) - COPIES
                alone = {}
                for score in hospitals + others:
                    if score.alone:
                        alone[score.user] = score.alone.accuracy or 0
                found = {"federated": pooled.updated.accuracy or 0} | {site: alone[site] for site in BASELINES}
                right_alone = sum(alone[score.user] * score.examples for score in hospitals)
                found["each alone on its own rows"] = right_alone / pooled.images
                for what, accuracy in found.items():
                    results[f"{name}, {what}"].append(100 * accuracy)
                print(f"{name}, seed {seed}: {found['federated']:.1%}", flush=True)
    return results


def main() -> None:
    """Move into a new network namespace, and print the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=data_folder)
    parser.add_argument("--seeds", type=int, default=5)
    parser.add_argument("--settings", nargs="+", choices=SETTINGS, default=[*SETTINGS])
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    needs.packages("sklearn")
    needs.programs("unshare", "ip", "openssl")
    if not arguments.inside:
        network = f'ip link set lo up; ip link add hub up type bridge; ip address add {HUB}/24 dev hub; exec "$@"'
        command = [sys.executable, "-m", "benchmarks.heart", *sys.argv[1:], "--inside"]
        kept = {name: value for name, value in os.environ.items() if not re.match(r"(?i)FEDBUS_|.*_proxy$", name)}
        os.execvpe("unshare", ["unshare", "-rn", "sh", "-ec", network, "sh", *command], kept)
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        write_tables(arguments.folder)
        request = "openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=hub -addext"
        subprocess.run([*request.split(), f"subjectAltName=IP:{HUB}"], check=True, capture_output=True)
        results = asyncio.run(measure(arguments.seeds, arguments.settings))
    for name, values in results.items():
        print(f"{name:40} {mean(values):.1f} ({min(values):.1f} to {max(values):.1f})")
    write("heart", results)


if __name__ == "__main__":
    main()
