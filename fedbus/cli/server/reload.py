"""``fedbus up --reload``: restart agents when their source files change, and rebuild the dashboard."""

from __future__ import annotations

import asyncio
import logging
import shutil
from collections.abc import Iterable, Sequence
from pathlib import Path

from watchfiles import awatch

from fedbus.agents.core.extensions import extension_modules
from fedbus.agents.runtime.bundled_files import PACKAGES
from fedbus.bus.process.children import kill_and_close
from fedbus.system import AGENTS
from fedbus.system.local_system import System, role_of

FEDBUS = Path(__file__).resolve().parents[2]
USED_BY: dict[Path, Sequence[str]] = {
    **{PACKAGES / name: AGENTS for name in ("bus", "agents", "artifacts", "data")},
    **{Path(str(kinds.__file__)).resolve().parent: AGENTS for kinds in extension_modules("run_kinds")},
    **{PACKAGES / "agents" / agent: [agent] for agent in AGENTS},
    PACKAGES / "agents" / "client": [],
    PACKAGES / "agents" / "helper": [],
    # The gateway serves the dashboard, which uses most other packages.
    FEDBUS: ["gateway"],
    FEDBUS / "api": [],
    FEDBUS / "cli": [],
}
"""The agents that run the Python files of each folder. The innermost folder counts."""
DASHBOARD_FOLDER = PACKAGES / "browser_client"
log = logging.getLogger(__name__)


async def reload_on_change(system: System) -> None:
    """Restart agents and rebuild the dashboard after changes of their sources, until cancelled."""
    folders = [folder for folder in USED_BY if folder.parent not in USED_BY]
    sources = DASHBOARD_FOLDER / "src"
    if sources.is_dir():
        folders.append(sources)
    async for changes in awatch(*folders):
        changed = [Path(path) for _, path in changes]
        roles = agents_to_restart(changed)
        # Stop forking agents from the process that has imported the old sources, or they would run the old code.
        system.processes.children.forget_imports()
        for name in [agent for agent in system.agents if role_of(agent) in roles]:
            log.info("%s changed: restarting", name)
            await system.processes.stop(name)
            system.processes.start(system.agent(name))
        if any(path.is_relative_to(DASHBOARD_FOLDER) for path in changed):
            await _build_dashboard()


def agents_to_restart(changed: Iterable[Path]) -> list[str]:
    """Return the roles of the agents to restart after these files changed."""
    names: set[str] = set()
    for path in changed:
        # The watcher can name a file by the link to its package in ``fedbus/``.
        folder = next((folder for folder in path.resolve().parents if folder in USED_BY), None)
        if folder and path.suffix == ".py":
            names.update(USED_BY[folder])
    return sorted(names)


async def _build_dashboard() -> None:
    npm = shutil.which("npm")
    if npm is None:
        log.warning("the dashboard changed, but npm is missing to build it: install Node 26 or later")
        return
    process = await asyncio.create_subprocess_exec(
        npm, "run", "build", cwd=DASHBOARD_FOLDER, stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.PIPE
    )
    try:
        _, problem = await process.communicate()
    finally:
        await kill_and_close(process)
    if process.returncode:
        log.error("building the dashboard failed:")
        for line in problem.decode(errors="replace").strip().splitlines():
            log.error("%s", line)
    else:
        log.info("the dashboard was rebuilt: reload it in the browser")
