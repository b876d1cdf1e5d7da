"""Publish runs that have an event of every type, and an object of their own in every field that can refer to one."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, get_args

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from pydantic import BaseModel

from fedbus.agents.core.privacy.signed_statements import sign
from fedbus.agents.core.rounds.helper_rules import statement_for
from fedbus.agents.core.schemas import events
from fedbus.agents.core.schemas.fits import FitProgress, StudyEnd
from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.agents.core.schemas.results import ForkedFrom, Score
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.bus.client import Bus
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref
from fedbus.data.tables.schema import Scaling
from tests.support import builders
from tests.support.builders import ANY_REF, START

SCORE = Score(accuracy=0.5, loss=1.0)
FIT = FitProgress(sums=0, study=StudyEnd(result=ANY_REF, whole=ANY_REF, analyses=1, refused=0))
REASON = "a reason that quotes a site"


def fields_with_objects(model: type[BaseModel], prefix: str) -> Iterator[str]:
    """Yield the path of each field that can refer to an object, at any depth."""
    for name, info in model.model_fields.items():
        for inner in set(_classes_in(info.annotation)):
            if issubclass(inner, Ref):
                yield f"{prefix}{name}"
            else:
                yield from fields_with_objects(inner, f"{prefix}{name}.")


def _classes_in(annotation: Any) -> Iterator[type[BaseModel]]:
    if arguments := get_args(annotation):
        for argument in arguments:
            yield from _classes_in(argument)
    elif isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield annotation


def config_with(*, sites: tuple[str, ...] = (), helper: str = "", **changes: Any) -> RunConfig:
    """Return the settings of a run with two users."""
    protection = ProtectionSpec(enabled=True, helpers=(helper,), min_users=2) if helper else None
    return builders.config(rounds=2, users=2).model_copy(update={"sites": sites, "protection": protection, **changes})


@dataclass
class FullRun:
    """A run. ``objects`` has each object by its field and by the user that its event is about."""

    name: str
    config: RunConfig
    owner: str | None = None
    objects: dict[tuple[str, str | None], Ref] = field(default_factory=dict)
    published: list[Payload] = field(default_factory=list)

    @property
    def users(self) -> tuple[str, ...]:
        return self.config.sites or ("u0", "u1")

    async def begin(self, bus: Bus) -> None:
        """Publish all events but those of the end."""
        started = await self._start(bus)
        self.published.append(started)
        await bus.publish(started)
        await self._publish(bus, *self._of_round(started))

    async def end(self, bus: Bus) -> None:
        """Finish the run."""
        await self._publish(
            bus,
            events.RunFinished(run=self.name, status="failed", reason=REASON, rounds=1),
            events.OpenRunsCheckpoint(run=self.name, sequence=1),
        )

    async def _publish(self, bus: Bus, *payloads: Payload) -> None:
        for data in payloads:
            filled = await self._filled(bus, data, f"{data.TYPE}:", getattr(data, "user", None))
            self.published.append(filled.model_copy(update={"run": self.name}))
            await bus.publish(self.published[-1])

    async def _put(self, bus: Bus, path: str, user: str | None = None, content: str = "") -> Ref:
        # Every object claims to be JSON, because a media type must grant nothing.
        content = content or json.dumps([self.name, path, user])
        self.objects[path, user] = await bus.objects.put(content.encode(), media_type=JSON_TYPE)
        return self.objects[path, user]

    async def _filled[M: BaseModel](self, bus: Bus, value: M, prefix: str, user: str | None = None) -> M:
        changes: dict[str, object] = {}
        for name, info in type(value).model_fields.items():
            if Ref in _classes_in(info.annotation):
                changes[name] = await self._put(bus, f"{prefix}{name}", user)
            elif isinstance(inner := getattr(value, name), BaseModel):
                changes[name] = await self._filled(bus, inner, f"{prefix}{name}.", user)
        return value.model_copy(update=changes)

    async def _start(self, bus: Bus) -> events.RunStarted:
        dataset = RunDataset(
            classes=(self.name, "other"),
            users=tuple(UserShard(user=user, shard=None) for user in self.users),
            held_out=None,
            scaling=Scaling(mean=(0.0,), deviation=(1.0,)),
        )
        if not self.config.sites:
            user = await self._filled(bus, dataset.users[0], "run.started:dataset.users.")
            dataset = (await self._filled(bus, dataset, "run.started:dataset.")).model_copy(update={"users": (user,)})
        graph = await self._put(bus, "run.started:artifacts.files")
        manifest = json.dumps({"files": {"step": {"size": graph.size, "sha256": graph.sha256}}})
        parts = {"run": self.name, "owner": self.owner, "fit": FIT, "forked_from": ForkedFrom(run="old", round=1)}
        started = await self._filled(bus, builders.run_started(self.config).model_copy(update=parts), "run.started:")
        documents = {
            "dataset": await self._put(bus, "run.started:dataset", content=dataset.model_dump_json()),
            "artifacts": await self._put(bus, "run.started:artifacts", content=manifest),
        }
        return started.model_copy(update=documents)

    def _of_round(self, started: events.RunStarted) -> Iterator[Payload]:
        at: dict[str, Any] = {"run": self.name, "round": 1}
        digest = ANY_REF.sha256
        protected = started.model_copy(update={"config": config_with(helper="north")})
        signed = sign(statement_for(protected, "north", "A" * 43), Ed25519PrivateKey.generate())
        yield events.HelperJoined(run=self.name, helper="north", signed=signed)
        yield events.RoundStarted(**at)
        yield builders.planned(2, 2)
        for user in self.users:
            yield builders.labelled(user)
            yield events.UserJoined(run=self.name, user=user, examples=400)
            yield builders.assigned(user)
            yield events.TaskDropped(**at, user=user)
            yield builders.submitted(user)
            yield events.UpdateRejected(**at, user=user, attempt="first", code="stale", reason=REASON, client="one")
            yield events.UserEvaluated(**at, user=user, model=digest, examples=100, score=SCORE)
            yield events.SiteWithdrawn(run=self.name, user=user)
        yield events.RoundExtended(**at, extension=1, deadline=START)
        yield events.RoundClosed(**at, reason="all", accepted=2, missing=0, rejected=0, through=1)
        yield events.SealsChecked(**at, helper="north")
        yield events.MasksSummed(**at, helper="north", sum=ANY_REF, inputs=digest)
        made: dict[str, Any] = {"inputs_digest": digest, "strategy": "fedavg", "updates": 2, "examples": 800}
        yield events.ModelPublished(**at, model=ANY_REF, parent=ANY_REF, fit=FIT, **made)
        scores: dict[str, Any] = {"images": 200, "base": SCORE, "updated": SCORE, "users": self.config.sites}
        yield events.ModelEvaluated(**at, model=digest, details=ANY_REF, **scores)
        yield events.EvaluationFailed(**at, model=digest, reason=REASON)
        yield events.RoundFailed(run=self.name, round=2, reason=REASON)
