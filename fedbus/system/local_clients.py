"""Build the commands of the clients that train on this machine, for a supervisor to run."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.agents.runtime.machine import cache_folder
from fedbus.system.chromium import MOST_TABS, browser_clients
from fedbus.system.client_mix import ClientMix
from fedbus.system.launching import OWN
from fedbus.system.processes import Command


def client_commands(
    mix: ClientMix,
    connection: InstanceInfo,
    *,
    store: Path,
    logs: Path,
    threads: int | None = None,
    prefix: str = "",
    engine: str = "",
    synthetic: bool = False,
    keeps_features: bool = False,
) -> list[Command]:
    """Return the commands of the clients of ``mix``, named ``browser-1``, ``native-1`` and so on.

    Up to ``MOST_TABS`` browser clients are tabs of one browser, and so have one command. They share the browser's
    storage, where they cache the results of the model's frozen layers.

    Args:
        mix: how many browser and native clients to start.
        connection: how to reach the gateway.
        store: folder for the browsers' profiles and for caches.
        logs: folder for the clients' logs.
        threads: threads per client. By default, a single browser client measures which number is fastest, and all other
            clients use one thread.
        prefix: put before each client's name.
        engine: name of the training engine. By default, each client chooses one.
        synthetic: native clients answer at once without training, for load tests.
        keeps_features: a browser keeps these results in the account's cache folder, as native clients do, and not in
            ``store``. This is for a gateway of this machine whose store and port do not last.

    Raises:
        ChromiumMissingError, ChromiumUnusableError: ``mix`` has browser clients, but this machine cannot run them.
    """
    commands = []
    is_single = mix.browser + mix.native == 1
    # None lets the tab measure the fastest number of threads.
    default_tab_threads = None if is_single else 1
    has_cache_folder = not cache_environment(store)
    features = cache_folder() / "browser-features" if keeps_features and has_cache_folder else None
    tabs = [f"{prefix}browser-{index}" for index in range(1, mix.browser + 1)]
    for first in range(0, len(tabs), MOST_TABS):
        names = tabs[first : first + MOST_TABS]
        commands.append(
            browser_clients(
                names,
                connection.gateway_url,
                connection.join_token,
                profile=(store / "browsers" / names[0]).absolute(),
                log_path=logs / f"{names[0]}.log",
                threads=threads or default_tab_threads,
                engine=engine,
                features=features,
            )
        )
    environment = connection.env() | cache_environment(store)
    for index in range(1, mix.native + 1):
        name = f"{prefix}native-{index}"
        argv = [*OWN, "fedbus.agents.client", "--gateway", connection.gateway_url, "--name", name]
        argv += ["--threads", str(threads or 1)]
        if synthetic:
            argv.append("--synthetic")
        if engine:
            argv += ["--engine", engine]
        commands.append(Command(name, argv, logs / f"{name}.log", environment, is_client=True))
    return commands


def cache_environment(store: Path) -> dict[str, str]:
    """Return ``XDG_CACHE_HOME`` with a folder in ``store``, or no variable if this account has a writable cache folder.

    The home of a service account often does not exist or belongs to root.
    """
    # `cache_folder` raises RuntimeError if the account has no home.
    with contextlib.suppress(RuntimeError):
        cache = cache_folder().parent
        nearest = next((folder for folder in (cache, *cache.parents) if folder.exists()), cache)
        if cache.is_absolute() and os.access(nearest, os.W_OK | os.X_OK):
            return {}
    return {"XDG_CACHE_HOME": str((store / "cache").absolute())}
