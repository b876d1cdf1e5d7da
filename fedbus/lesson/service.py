"""Serve one lesson after the other. Each has its own broker and agents in a temporary folder, which its end deletes.

The next lesson shows what was deleted, so that the class sees that nothing of theirs remains.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from urllib.parse import urlsplit

from pydantic import SecretStr

from fedbus.agents.core.schemas.events import AGGREGATOR, DISPATCHER
from fedbus.agents.gateway.service import running_gateway
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.runtime.bundled_files import missing_page_hint
from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import run_until
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.schemas.payload import GATEWAY, OPERATOR
from fedbus.lesson.classroom import Classroom, LessonError
from fedbus.lesson.messages import CODE_DIGITS, Deleted
from fedbus.lesson.rounds import Lesson
from fedbus.lesson.routes import PAGE, LessonRoutes
from fedbus.system.local_system import running_system

GOODBYE_S = 1.0
"""Seconds in which the pages can read that the lesson is over. A phone that misses it finds its token refused later."""


async def serve_lessons(model: Path, host: str, port: int, on_ready: Callable[[str, Deleted | None], None]) -> None:
    """Serve lessons until cancelled. All have the same port, and the same link for the teacher.

    Args:
        model: the folder that ``model_folder.prepare`` has written.
        on_ready: called before each lesson, with the teacher's link and the counts of the previous one's deleted data.

    Raises:
        LessonError: the page is not built.
        FedbusError: see ``running_system`` and ``running_gateway``.
    """
    login = InstanceInfo(nats_url="", passwords=new_passwords())
    # This unused join token makes the gateway require tokens on a loopback address too.
    settings = GatewaySettings(
        host=host,
        port=port,
        join_token=SecretStr(secrets.token_urlsafe()),
        operator_password=SecretStr(login.passwords[OPERATOR]),
    )
    if not (settings.static_dir / PAGE).is_file():
        raise LessonError(f"{settings.static_dir} has no {PAGE}", hint=missing_page_hint())
    deleted = None
    while True:
        room = Classroom(_new_code(), deleted)
        with temporary_folder("lesson") as store:
            settings = settings.model_copy(update={"spool_dir": store / "spool", "data_dir": store / "data"})
            port = await _serve(room, model, store, login, settings, on_ready)
            size = sum(path.stat().st_size for path in store.rglob("*") if path.is_file())
        if store.exists():
            raise LessonError(f"the lesson's folder {store} could not be deleted", hint="delete it yourself")
        # Port 0 picks a free one. Later lessons keep it, so that the teacher's link stays valid.
        settings = settings.model_copy(update={"port": port})
        deleted = Deleted(
            phones=len(room.phones),
            updates=room.updates,
            # The first model is the untrained one.
            models=len(room.models) - 1,
            test_photos=len(room.test_photos),
            bytes=size,
        )


def _new_code() -> str:
    """Return the random digits with which phones join. The first is not 0, because the URL's code is read as an int."""
    smallest = 10 ** (CODE_DIGITS - 1)
    return str(smallest + secrets.randbelow(9 * smallest))


async def _serve(
    room: Classroom,
    model: Path,
    store: Path,
    login: InstanceInfo,
    settings: GatewaySettings,
    on_ready: Callable[[str, Deleted | None], None],
) -> int:
    """Serve one lesson until the teacher ends it, and return its port."""
    agents = (DISPATCHER, AGGREGATOR)
    async with (
        running_system(store, store / "logs", gateway_port=0, agreed=login, agents=agents) as system,
        Bus.connect(system.connection.settings(), name="lesson") as bus,
        Bus.connect(system.connection.settings(GATEWAY), name=GATEWAY) as gateways_bus,
    ):
        lesson = Lesson(bus, room, model)
        # The gateway runs in this process, so that it can serve the lesson's routes beside those for clients.
        async with running_gateway(
            gateways_bus, settings, lambda driver, usual: nullcontext(LessonRoutes(lesson, driver).among(usual))
        ) as url:
            on_ready(login.model_copy(update={"gateway_url": url}).page("lesson"), room.deleted)
            try:
                await run_until(lesson.ended, lesson.train())
            finally:
                # Phones delete their photos when they see that the lesson is over. Show that after Ctrl-C too.
                room.is_over = True
                lesson.notify()
                await asyncio.sleep(GOODBYE_S)
    return urlsplit(url).port or 0
