"""A visitor that speaks the gateway's protocol, and sends the updates that a test chooses."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

import httpx2
import numpy as np
from websockets.asyncio.client import ClientConnection, connect

from fedbus.agents.core.client_protocol import frames
from fedbus.agents.core.client_protocol import messages as m
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.privacy.client_rules import ClientPolicy, check_task
from fedbus.agents.core.privacy.client_uploads import TaskUpload, uploads_for
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.shared_model import SharedModel
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.api.run_settings import request_of
from fedbus.bus.process.tasks import background
from fedbus.preparing.preparer import RunPreparer
from fedbus.starting.begin import begin_run


async def start_visitor_run(bus, run: str, visitors, *, model=None, **settings) -> RunStarted:
    """Start a run and its first round, with settings as in a run file. The default model is the bundled one."""
    request = await request_of({"visitors": visitors, **settings}, None, model).at_invited(bus)
    with contextlib.closing(RunPreparer()) as preparer:
        prepared = await asyncio.to_thread(preparer.prepare, request)
        return await begin_run(bus, run, prepared.config, prepared.sources, first_round=True)


@dataclass
class Visitor:
    """``await Visitor(url, token, name).visit()`` fills one place. ``address`` is its own, such as 127.0.0.2."""

    url: str
    token: str
    name: str
    address: str = "127.0.0.1"
    judged: int = 0
    corrected: int = 0
    socket: ClientConnection = field(init=False, repr=False)

    async def get(self, path: str) -> bytes:
        # Loading the certificates of a default client would take most of a visit's time.
        async with httpx2.AsyncClient(base_url=self.url, trust_env=False, verify=False, timeout=120) as http:
            return (await http.get(path, headers={"Authorization": f"Bearer {self.token}"})).raise_for_status().content

    async def model(self, run: str) -> SharedModel:
        return SharedModel.model_validate_json(await self.get(f"/runs/{run}/model"))

    @contextlib.asynccontextmanager
    async def connected(self, *resume: str) -> AsyncIterator[m.Welcome]:
        url = f"ws{self.url.removeprefix('http').rstrip('/')}/ws"
        async with connect(url, proxy=None, local_addr=(self.address, 0), open_timeout=60) as self.socket:
            about = {"token": self.token, "client": self.name, "engine": "scripted", "resume": resume}
            await self.send(m.Hello(protocol=PROTOCOL_VERSION, visitor=True, protection=True, class_sums=True, **about))
            welcome = await self.receive(m.Welcome)
            async with background(self._ping(welcome.heartbeat_s)):
                yield welcome

    async def _ping(self, every_s: float) -> None:
        with contextlib.suppress(Exception):
            while True:
                await asyncio.sleep(every_s / 2)
                await self.send(m.Ping())

    async def send(self, message) -> None:
        await self.socket.send(message.model_dump_json())

    async def receive(self, *types: type):
        """Return the next message of one of these types."""
        while not isinstance(message := frames.parse_server_message(await self.socket.recv()), types):
            assert not isinstance(message, m.ErrorMessage), message
        return message

    async def place(self) -> m.Assignment:
        await self.send(m.Ready())
        return await self.receive(m.Assignment)

    async def encoded(self, place: m.Assignment, examples: int = 1, corrected: int = 0, delta=1e-4) -> TaskUpload:
        """Return the upload for new examples. ``delta`` is the update, or the value of all its elements."""
        spec = TaskSpec.model_validate_json(await self.get(f"/objects/{place.task.spec.sha256}"))
        totals = {"judged": self.judged + examples, "corrected": self.corrected + corrected}
        counts = {"mismatched_images": corrected if spec.protection else 0, "trained_images": 7 * corrected}
        metrics = UpdateMetrics(predictions=(), examples=examples, own_examples=True, **counts, **totals)
        values = np.full(spec.base_model.size // 4, delta, np.float32)
        uploads = uploads_for(spec, check_task(place.task, spec, ClientPolicy()))
        return uploads.encode(place.task, TaskResult(values, metrics, None))

    async def upload(self, place: m.Assignment, upload: TaskUpload):
        """Send an update of at most 512 KiB, and return the gateway's answer."""
        sha256 = hashlib.sha256(upload.data).hexdigest()
        update = m.WholeUpdate(lease=place.lease, upload=0, sha256=sha256, metrics=upload.metrics, seals=upload.seals)
        await self.socket.send(frames.encode_whole(update, upload.data))
        answer = await self.receive(m.UploadAccepted, m.UploadRejected, m.ErrorMessage)
        if isinstance(answer, m.UploadAccepted):
            self.judged, self.corrected = upload.metrics.judged, upload.metrics.corrected
        return answer

    async def visit(self, examples: int = 1, corrected: int = 0, delta=1e-4) -> int:
        """Stay until an update is accepted, and return its round."""
        async with self.connected():
            while True:
                place = await self.place()
                answer = await self.upload(place, await self.encoded(place, examples, corrected, delta))
                if isinstance(answer, m.UploadAccepted):
                    return place.task.round
                assert answer.code in ("stale", "duplicate", "unknown_lease"), answer
