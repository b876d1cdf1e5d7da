"""Generate the events of other programs from the schemas: sparse ones that are valid, and impossible ones.

Both kinds are variations of a simulated run, so each has the earlier events and the objects that it needs.
"""

from __future__ import annotations

import copy
import functools
import json
import math
import random
from collections.abc import Callable, Collection, Iterator
from typing import Any, NamedTuple
from uuid import uuid4

import numpy as np
from pydantic import BaseModel

import fedbus
from fedbus.agents.core.schemas import events
from fedbus.bus.client import Bus
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.payload import Payload, payloads
from fedbus.bus.schemas.subjects import address, event_subject
from fedbus.bus.schemas.values import Ref
from fedbus.simulation.round_data import Vector
from fedbus.testing import simulate
from tests.support.builders import ref_of

Json = dict[str, Any]
Steps = tuple[str | int, ...]
USUAL_TYPES = (events.ImagesLabelled, events.RoundStarted, events.ModelEvaluated, events.RunFinished)
"""The events of own labellers, evaluators and operators. A replay takes them as given."""
ALL_TYPES = tuple(payloads())
NEEDED = {"details", "accuracy", "loss", "shard", "base_halves", "updated_halves"}
"""Fields that the schemas leave optional for other kinds of runs, or that come only together."""
NOWHERE = ref_of(b"this object is in no store")


class Impossible(NamedTuple):
    """The data of an impossible event, a part of the expected reason, and an object to store before it."""

    data: Json
    reason: str
    document: bytes = b""


def _train(parameters: Vector, task: fedbus.UserTask) -> Vector:
    return parameters + np.random.default_rng(task.seed).normal(0, 0.02, len(parameters)).astype(np.float32)


@functools.cache
def simulated_run(*, is_protected: bool = False) -> RecordingContent:
    """Return a run of 2 rounds with all its objects. It has 10 classes, and 3 users with 8 images each."""
    protection: Json = {"protection": {"min_users": 3, "noise": 0.05, "force": True}} if is_protected else {}
    return simulate(
        train=_train, evaluated=24, users=3, examples_per_user=8, rounds=2, **protection
    ).recording._recorded


async def store_objects(bus: Bus, run: RecordingContent) -> None:
    for content in run.objects.values():
        await bus.objects.put(content)


async def publish_plainly(bus: Bus, kind: type[Payload], data: Json) -> int:
    """Publish as a plain NATS client would, with only the required fields of the envelope. Return the sequence."""
    event = {"id": str(uuid4()), "source": "me", "type": f"fedbus.{kind.TYPE}", "data": data}
    subject = address(kind).format_map(data)
    return (await bus.connection.js.publish(subject, json.dumps(event).encode())).seq


def sparse(data: Payload, keeps: Callable[[], bool] = lambda: False) -> Json:
    """Return an event's required fields, and those optional ones for which ``keeps`` is true."""
    fields = _sparse(data, keeps)
    if isinstance(data, events.RunStarted):
        # Other settings would make it another run.
        fields["config"] = data.config.model_dump(mode="json")
    if isinstance(data, events.ModelEvaluated):
        if not keeps():
            del fields["base_halves"], fields["updated_halves"]
        # An evaluation needs details or ``by_code``. Seed 0 has both forms.
        if data.round % 2 == keeps():
            del fields["details"]
            fields["by_code"] = True
    return fields


def _sparse(model: BaseModel, keeps: Callable[[], bool]) -> Json:
    fields = {}
    for name, value in model.model_dump(mode="json").items():
        if type(model).model_fields[name].is_required() or name in NEEDED or keeps():
            nested = getattr(model, name)
            fields[name] = _sparse(nested, keeps) if isinstance(nested, BaseModel) else value
    return fields


async def publish_sparse_run(bus: Bus, run: RecordingContent, types: Collection[type[Payload]], seed: int) -> None:
    """Publish a run on an empty broker, with sparse events of these types. Seed 0 keeps no optional field."""
    chance = random.Random(seed)
    await store_objects(bus, run)
    shards = {}
    for stored in run.events:
        data = stored.event.data
        if isinstance(data, events.TaskAssigned):
            # The dispatcher repeats the labeller's reference.
            data = data.model_copy(update={"shard": shards[data.user]})
        if type(data) not in types:
            event = stored.event.model_copy(update={"data": data})
            await bus.connection.js.publish(event_subject(data), event.to_json())
            continue
        fields = sparse(data, lambda: seed > 0 and chance.random() < 0.5)
        await publish_plainly(bus, type(data), fields)
        if isinstance(data, events.ImagesLabelled):
            shards[data.user] = Ref.model_validate(fields["shard"])


def impossible_variants(data: Payload, run: RecordingContent, chance: random.Random) -> Iterator[Impossible]:
    """Yield changed copies of a valid event, none of which can take its place."""
    fields = data.model_dump(mode="json")
    schema = type(data).model_json_schema()
    numbers = [case for case in _invalid_numbers(fields, schema, schema, ()) if case[0][0] not in data.TOKENS]
    for path, number in chance.sample(numbers, min(6, len(numbers))):
        yield Impossible(_with(fields, path, number), str(path[0]))
    for name, value, reason in (*_unknown_things(data, chance), *_contradictions(data, chance)):
        yield Impossible(fields | {name: value}, reason)
    if isinstance(data, events.ModelEvaluated) and data.details:
        details = json.loads(run.objects[data.details.sha256])
        for path, value, reason in _wrong_details(details, chance):
            document = json.dumps(_with(details, path, value)).encode()
            yield Impossible(fields | {"details": ref_of(document).model_dump()}, reason, document)


def _invalid_numbers(value: object, schema: Json, root: Json, path: Steps) -> Iterator[tuple[Steps, float]]:
    """Yield, for each number in a value, NaN and the numbers beyond the bounds of its JSON Schema."""
    if "$ref" in schema:
        schema = root["$defs"][schema["$ref"].rpartition("/")[2]]
    for alternative in schema.get("anyOf", ()):
        yield from _invalid_numbers(value, alternative, root, path)
    if isinstance(value, dict):
        for name, of_field in schema.get("properties", {}).items():
            yield from _invalid_numbers(value.get(name), of_field, root, (*path, name))
    elif isinstance(value, list) and value and "items" in schema:
        yield from _invalid_numbers(value[0], schema["items"], root, (*path, 0))
    elif value is not None and schema.get("type") in ("number", "integer"):
        yield path, math.nan
        for bound, step in (("minimum", -1), ("exclusiveMinimum", 0), ("maximum", 1)):
            if bound in schema:
                yield path, schema[bound] + step


def _unknown_things(data: Payload, chance: random.Random) -> Iterator[tuple[str, object, str]]:
    """Let each field that names a run, round, party or object name one that does not exist."""
    for name, value in data:
        if name == "run" and not isinstance(data, events.RunStarted | events.RoundStarted):
            yield name, "nobody", "there is no run"
        elif name == "round":
            yield name, chance.randint(3, 1_000), "there is no round"
        elif name in ("user", "helper"):
            yield name, "nobody", "nobody"
        elif isinstance(value, Ref) and name != "update":
            # The aggregator answers a missing update with a rejection.
            yield name, NOWHERE.model_dump() | {"size": value.size}, name


def _contradictions(data: Payload, chance: random.Random) -> Iterator[tuple[str, object, str]]:
    more = chance.randint(1, 50)
    match data:
        case events.RunStarted():
            yield "users", data.users + more, "but the dataset has 3"
        case events.ImagesLabelled() | events.TaskAssigned():
            for label in (10, -more, 10**30):
                yield "labels", _with(list(data.labels), (chance.randrange(8),), label), "10 classes are 0 to 9"
            for count in (0, 7, 8 + more):
                yield "labels", [1] * count, f"{count} labels for 8 examples"
            if isinstance(data, events.ImagesLabelled):
                yield "dropped", [{"index": more, "reason": "failed"}], "dropped lists"
                yield "prompt_tokens", 10**30, "tokens"
        case events.RoundStarted():
            yield "round", 0, "there is no round 0"
            yield "base_model", NOWHERE.model_dump(), "but the run's models have"
        case events.RoundPlanned():
            yield "quorum", data.users + more, "exceeds its 3 tasks"
            yield "users", data.users + more, "but the run has 3"
        case events.RoundClosed():
            yield "accepted", data.accepted + more, "but the round has 3 tasks"
        case events.ModelPublished():
            yield "updates", data.updates + more, "but 3 were accepted"
            yield "round", 2, "no round.closed of round 2"
        case events.ModelEvaluated():
            yield "round", 2, "no model.published of round 2"
            yield "model", NOWHERE.sha256, "the model of round"
            yield "images", data.images + more, "confusion counts 24 examples"
            yield "unseen", {"images": 2, "base": 0, "updated": 2 + more}, "correct predictions of 2 examples"
            yield "updated", {"accuracy": 0.99, "loss": 1}, "but the accuracy is 0.99"
            yield "updated", {"accuracy": 0.5, "loss": 1, "mean_absolute_error": 1}, "the run predicts classes"
            yield "base_halves", None, "only one of"
            yield "base_halves", {"selection": {}, "report": {}}, "needs an accuracy and a loss"
            yield "users", ["nobody"], "no site nobody"
        case events.RunFinished():
            yield "rounds", data.rounds + more, "no model.published"


def _wrong_details(details: Json, chance: random.Random) -> Iterator[tuple[Steps, object, str]]:
    model = chance.choice(("base", "updated"))
    row = chance.randrange(10)
    yield ("classes",), details["classes"][::-1], "the run's 10 classes"
    yield (model, "confusion"), [[12, 0], [0, 12]], "10 rows of 10 counts"
    yield (model, "confusion", row), [0] * 9, "10 rows of 10 counts"
    yield (model, "confusion", row, row), -1, "negative count"
    yield (model, "confusion", row, row), 25, "but images is 24"
    yield (model, "per_class", row), math.nan, "per_class"
    yield (model, "per_class"), [1], "per_class needs 10"
    yield (model, "auc"), [1], "auc needs 10"
    yield (model, "predicted"), [10] * 24, "a class above 9"
    yield ("report_half",), [[1], [1], [1], [1]], "report_half needs 10"


def _with(document: Any, path: Steps, value: object) -> Any:
    """Return a copy of a JSON value with another value at this path."""
    changed = parent = copy.deepcopy(document)
    for step in path[:-1]:
        parent = parent[step]
    parent[path[-1]] = value
    return changed
