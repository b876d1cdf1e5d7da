"""Run one native client with ``python -m fedbus.agents.client``, until SIGTERM or SIGINT."""

from __future__ import annotations

import argparse
import asyncio
import logging
import os
import sys
from pathlib import Path
from socket import gethostname

from fedbus.agents.client.device_speed import measure_gflops
from fedbus.agents.client.objects import ClientObjects, default_cache
from fedbus.agents.client.runner import Client
from fedbus.agents.client.settings import ClientSettings, DemandSettings, read_demands
from fedbus.agents.client.trainer import EngineTrainer, SyntheticTrainer, TaskTrainer
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.crash_points import check_crash_points
from fedbus.agents.runtime.environment_checks import warn_of_misspelled
from fedbus.agents.runtime.settings import ProcessSettings
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.garbage import keep_freed_memory
from fedbus.bus.process.logs import configure
from fedbus.bus.process.tasks import EXIT_TIMEOUT_S, run_until, set_by_signals

log = logging.getLogger(__name__)


async def _run(arguments: argparse.Namespace) -> None:
    """Run one client until a signal arrives.

    Raises:
        FedbusError: a demand is invalid, the gateway refuses the client, or the engine cannot be used.
    """
    stop = asyncio.Event()
    gateway = Address(arguments.gateway, arguments.token, arguments.ca)
    # Each field of ``DemandSettings`` needs an option with the same destination in ``_parse_arguments``.
    demands = read_demands(**{name: getattr(arguments, name) for name in DemandSettings.model_fields})
    policy = ClientPolicy(
        demands.require_protection, demands.pins, demands.min_noise, demands.min_users, demands.max_epsilon
    )

    async def work(trainer: TaskTrainer) -> None:
        speed = None if arguments.synthetic else await asyncio.to_thread(measure_gflops, arguments.threads)
        client = Client(gateway, arguments.name, trainer, speed=speed)
        await client.run()

    objects = ClientObjects(gateway, arguments.cache)
    try:
        trainer: TaskTrainer
        if arguments.synthetic:
            trainer = SyntheticTrainer(objects, policy=policy)
        else:
            trainer = EngineTrainer(objects, engine=arguments.engine, threads=arguments.threads, policy=policy)
        log.info("engine: %s", trainer.engine)
        # After a signal, the process exits within ``gone_s`` seconds even if a thread still trains.
        with set_by_signals(stop, gone_s=EXIT_TIMEOUT_S):
            await run_until(stop, work(trainer))
    finally:
        await objects.close()


def _parse_arguments() -> argparse.Namespace:
    settings = ClientSettings()
    parser = argparse.ArgumentParser(description="Run a native client, which trains for a fedbus gateway.")
    parser.add_argument("--gateway", default=settings.url, help="URL of the gateway")
    parser.add_argument("--token", default=settings.join_token.get_secret_value(), help="join token of the gateway")
    parser.add_argument("--ca", type=Path, default=settings.ca, help="PEM file of the trusted certificate authority")
    # The host's name makes the client's name unique, because containers use the same process ids.
    host = gethostname().split(".")[0]
    default_name = f"{host[:20]}-native-{os.getpid()}"
    parser.add_argument("--name", default=default_name, help="unique name of the client; default: host and process id")
    parser.add_argument("--threads", type=int, default=1, help="number of threads for training (default: 1)")
    parser.add_argument("--engine", help="name of the training engine; default: the best available one")
    parser.add_argument("--cache", type=Path, default=default_cache(), help="folder for downloaded objects")
    parser.add_argument("--synthetic", action="store_true", help="return zeros without training, for benchmarks")
    demands = parser.add_argument_group("demands", "The client trains only for runs that meet them.")
    demands.add_argument(
        "--require-protection", action="store_true", default=None, help="the run uses secure aggregation"
    )
    demands.add_argument(
        "--helper", action="append", dest="helpers", metavar="NAME:KEY", help="the run has this helper"
    )
    demands.add_argument("--min-noise", type=float, help="smallest noise multiplier")
    demands.add_argument("--min-users", type=int, help="fewest users in a sum")
    demands.add_argument("--max-epsilon", type=float, help="largest ε of a run, at δ = 0.00001, compared with zeros")
    return parser.parse_args()


def main() -> None:
    """Run the client. If the gateway refuses it or the engine cannot be used, log one line and exit with 1."""
    arguments = _parse_arguments()
    configure(arguments.name, json=ProcessSettings().log_json)
    try:
        warn_of_misspelled(log.warning)
        check_crash_points()
        keep_freed_memory()
        asyncio.run(_run(arguments))
    except FedbusError as error:
        log.error("%s [%s] %s", error.message, error.code, error.hint)
        sys.exit(1)


if __name__ == "__main__":
    main()
