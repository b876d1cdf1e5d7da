"""Write the generated parts of docs/reference/protocol.md: messages, values, codes, limits and examples.

``python generators/write_protocol.py`` replaces the text between their marks. With ``--check``, it exits with 1 if the
page is out of date.
"""

from __future__ import annotations

import inspect
import json
import re
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import get_args

import numpy as np
from protocol_examples import AUGMENTATION, EXAMPLES, SPEC, TASK, WHOLE  # beside this script
from pydantic import BaseModel
from pydantic_core import PydanticUndefined
from tables import cell, table, type_of
from written_page import keep

from fedbus.agents.core.client_protocol import messages
from fedbus.agents.core.client_protocol.error_codes import CLOSE_REASONS, ERRORS, REJECTIONS
from fedbus.agents.core.client_protocol.leases import RETURN_S
from fedbus.agents.core.client_protocol.presence import HELLO_S, SILENT_HEARTBEATS
from fedbus.agents.core.client_protocol.reputation import FIRST_SLOTS
from fedbus.agents.core.learning.augment import augment, mix
from fedbus.agents.core.learning.encodings import BLOCK, encode_update
from fedbus.agents.core.learning.limits import LARGEST_VALUE
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.protection import SignedStatement, Statement, TaskProtection
from fedbus.agents.core.schemas.results import UpdateMetrics, blank_metrics
from fedbus.agents.core.schemas.run_config import AugmentationSpec
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.transport.connection_limits import FRAMES_PER_S, MAX_FRAGMENTS
from fedbus.artifacts.manifest import (
    ArtifactFile,
    ArtifactManifest,
    BackboneSpec,
    BuildInfo,
    MemoryEstimate,
    OptimizerFacts,
    ReducedPrefix,
    StepSpec,
    TrainableTensor,
)
from fedbus.artifacts.model_specs import ImageSpec, TextClassifierSpec, TextSpec, VectorSpec
from fedbus.bus.schemas.values import Ref

PAGE = Path(__file__).resolve().parents[1] / "docs/reference/protocol.md"
PROTECTION_VECTORS = PAGE.parents[2] / "tests" / "vectors" / "protection.json"
PART = re.compile(r"(<!-- written: ([a-z-]+) -->\n).*?(<!-- /written -->)", re.DOTALL)


def example(kind: type[BaseModel]) -> str:
    """Return the example of a message as a block of JSON."""
    (message,) = (message for message in EXAMPLES if type(message) is kind)
    return code_block(message)


def code_block(message: BaseModel) -> str:
    """Return a message as a block of JSON."""
    return json_block(json.loads(message.model_dump_json()))


def json_block(data: Mapping[str, object]) -> str:
    """Return a block of JSON, with one line per field if it is long."""
    text = json.dumps(data, ensure_ascii=False)
    if len(text) > 110:
        lines = (f" {json.dumps(key)}: {json.dumps(value, ensure_ascii=False)}" for key, value in data.items())
        text = "{\n" + ",\n".join(lines) + "\n}"
    return f"```json\n{text}\n```"


# Fields

SECTIONS = {
    model.__name__
    for model in (
        Ref,
        TaskAssigned,
        UpdateMetrics,
        AugmentationSpec,
        TaskProtection,
        SignedStatement,
        ImageSpec,
        VectorSpec,
        TextSpec,
        TextClassifierSpec,
        OptimizerFacts,
        TrainableTensor,
        ArtifactFile,
        BackboneSpec,
        StepSpec,
        ReducedPrefix,
        MemoryEstimate,
        BuildInfo,
    )
}


def fields(kind: type[BaseModel]) -> str:
    """Return a table of all fields."""
    properties = kind.model_json_schema().get("properties", {})
    if list(properties) == ["type"]:
        return ""
    rows = ["| field | type and bounds | default | meaning |", "| --- | --- | --- | --- |"]
    for name, field in kind.model_fields.items():
        if name == "type":
            continue
        schema = properties[name]
        default = "required"
        if not field.is_required():
            value = field.get_default(call_default_factory=True)
            default = "" if value is PydanticUndefined else f"`{json.dumps(value)}`"
        rows.append(f"| `{name}` | {cell(type_of(schema, SECTIONS))} | {default} | {cell(field.description or '')} |")
    return "\n".join(rows)


def summary(kind: type[BaseModel]) -> str:
    """Return the docstring of a class as Markdown."""
    paragraphs = inspect.cleandoc(kind.__doc__ or "").split("\n\n")
    return "\n\n".join(" ".join(paragraph.split()) for paragraph in paragraphs).replace("``", "`")


def message_sections(union: object) -> str:
    """Return a section for each message of one direction."""
    parts = []
    for kind in get_args(get_args(union)[0]):
        name = kind.model_fields["type"].default
        parts.append("\n\n".join(part for part in (f"#### {name}", summary(kind), fields(kind), example(kind)) if part))
    return "\n\n".join(parts)


def values(*kinds: type[BaseModel]) -> str:
    """Return a section for each type of value."""
    return "\n\n".join(f"#### {kind.__name__}\n\n{summary(kind)}\n\n{fields(kind)}" for kind in kinds)


# Codes and limits


def section(code: str) -> str:
    """Return a link to the code's section in errors.md."""
    return f"[`{code}`](errors.md#{code})"


def closings() -> str:
    """Return a table of close codes and reasons."""
    shown = [(reason.code, f"`{reason.reason}`", *meaning) for reason, meaning in CLOSE_REASONS.items()]
    below = [
        (1008, "the code of an `error`", "the error was fatal, or there were too many", "See the code above."),
        (1009, "any", "a frame is too large", "Reconnect, and send smaller chunks."),
        (1002, "any", "an invalid frame, or too many", "Reconnect, and send each message in one frame."),
        (1007, "any", "text is not UTF-8", "Reconnect."),
        (1006, "none", "the network or gateway failed, or the client did not read", "Reconnect."),
    ]
    return table(("close code", "reason", "cause", "what to do"), shown + below)


def errors() -> str:
    """Return a table of the codes of ``error``."""
    rows = []
    for code, error in ERRORS.items():
        fatal = "yes" if error.fatal else ""
        counts = "yes" if error.counts and not error.fatal else ""
        rows.append((section(code), fatal, counts, error.then))
    return table(("code", "fatal", "counts", "what to do"), rows)


def rejections() -> str:
    """Return a table of the codes of ``upload.rejected``."""
    rows = ((section(code), rule.when, "yes" if rule.counts else "") for code, rule in REJECTIONS.items())
    return table(("code", "cause", "counts"), rows)


def limits() -> str:
    """Return a table of timeouts and limits with their default values."""
    fields_of = GatewaySettings.model_fields
    kib = 1024

    def setting(name: str) -> object:
        value = fields_of[name].default
        return f"{value:,g}" if isinstance(value, float) else f"{value:,}"

    def below(name: str) -> int:
        """Return the largest allowed number. These settings contain the smallest forbidden one."""
        return int(fields_of[name].default) - 1

    ban = f"the next one bans the client for {setting('ban_s')} s"
    rows = [
        ("time from the connection to a valid `hello`", f"{HELLO_S:g} s", "close reason `no_hello`"),
        (
            "silence of a client (`welcome.heartbeat_s`)",
            f"{SILENT_HEARTBEATS} heartbeats of {setting('heartbeat_s')} s",
            "close reason `silence`",
        ),
        ("absence of a client with leases (`welcome.lease_s`)", f"{setting('lease_s')} s", "its tasks go to others"),
        ("absence before others may get its tasks too", f"{RETURN_S:g} s", "the first valid update counts"),
        ("text message", f"{messages.MAX_TEXT_BYTES // kib} KiB", "error `too_large`"),
        ("chunk (`welcome.chunk_bytes`)", f"{messages.MAX_CHUNK_BYTES // kib} KiB", "error `bad_chunk`"),
        ("frame", f"{messages.MAX_FRAME_BYTES:,} bytes", "close code 1009"),
        ("tasks that a client holds or requests", messages.MAX_SLOTS, "error `too_many`"),
        ("tasks of a client before its first accepted update", FIRST_SLOTS, "it gets no more"),
        ("update", f"{fields_of['max_upload_bytes'].default >> 30} GiB", "rejected with `size`"),
        ("invalid messages of a connection", below("max_errors"), "closed with the next one's code"),
        ("rejected updates in a row, while others are accepted", below("max_rejections"), ban),
        ("the same for one token at one address", below("max_address_rejections"), ban),
        ("tasks of one token", setting("max_token_tasks"), "its clients get no more"),
        ("messages per second", setting("messages_per_s"), "they are read more slowly"),
        ("frames per second", f"{FRAMES_PER_S:,g}", "close code 1002"),
        ("frames of one message", f"{MAX_FRAGMENTS:,}", "close code 1002"),
        ("wrong tokens per minute from one address", setting("max_failures"), "error `too_many_failures`, HTTP 429"),
        ("time for the head of an HTTP request", f"{setting('request_s')} s", "the connection is closed"),
        ("time for reading the next part of a response", f"{setting('stall_s')} s", "the connection is closed"),
    ]
    return table(("limit", "default", "beyond it"), rows)


# Arithmetic


def encodings() -> str:
    """Return a small update in every encoding."""
    delta = np.array([0.5, -1.0, 0.0, 0.25, 127.0], np.float32)
    rows = [(f"`{name}`", f"`{encode_update(delta, name).hex(' ')}`") for name in ENCODINGS]
    numbers = ", ".join(f"{value:g}" for value in delta)
    return f"The update [{numbers}], as hexadecimal bytes (int8 has blocks of {BLOCK} values, here one):\n\n" + table(
        ("encoding", "bytes"), rows
    )


ENCODINGS = ("float32", "float16", "int8", "topk:0.4")


def augmentation() -> str:
    """Return a small image and its augmented copies."""
    image = np.arange(0, 160, 10, dtype=np.uint8).reshape(1, 4, 4, 1)
    seed = TASK.seed
    copies = 2
    made = augment(image, np.array([0]), copies=copies, seed=seed, spec=AUGMENTATION)[0, 1:]
    shown = "\n".join(f"copy {number}: {json.dumps(copy[..., 0].tolist())}" for number, copy in enumerate(made, 1))
    mixed = mix(np.array([1], np.uint32))[0]
    return (
        f"`mix(1) = {mixed}`. The image `{json.dumps(image[0, ..., 0].tolist())}` (4 by 4, one channel) at index 0,\n"
        f"with seed {seed} and the ranges of the TaskSpec above:\n\n```\n{shown}\n```"
    )


def bound() -> str:
    """Return a sentence with the largest allowed magnitude of a value in an update."""
    return f"Values beyond ±{LARGEST_VALUE:g} are rejected."


def protection_vectors() -> str:
    """Return a masked update, a seal and a signed statement from the file of test vectors."""
    vectors = json.loads(PROTECTION_VECTORS.read_text())
    masking = vectors["masking"][0]
    seal = vectors["seal"]
    signed = vectors["statement"]
    metrics = masking["metrics"]
    blocks = {
        "A masked update": {
            "update": masking["update"],
            "clip_norm": masking["clip_norm"],
            "accuracy": 1 - metrics["mismatched_images"] / metrics["examples"],
            "loss": metrics["loss_last"],
            "integers": [int(value) for value in masking["integers"]],
            "seeds": masking["seeds"],
            "upload": masking["upload"],
        },
        "A seal. Each seal is random, so test yours by opening it with this private key": {
            name: seal[name] for name in ("private_key", "seal_key", "info", "seal", "seed")
        },
        "A signed statement": signed,
    }
    return "\n\n".join(f"{title}:\n\n{json_block(data)}" for title, data in blocks.items())


PARTS: dict[str, Callable[[], str]] = {
    "from-client": lambda: message_sections(messages.ClientMessage),
    "from-gateway": lambda: message_sections(messages.ServerMessage),
    "task": lambda: values(TaskAssigned, Ref),
    "spec": lambda: f"{fields(TaskSpec)}\n\n{code_block(SPEC)}\n\n{values(AugmentationSpec)}",
    "manifest": lambda: (
        f"{fields(ArtifactManifest)}\n\n"
        f"{values(ImageSpec, VectorSpec, TextSpec, TextClassifierSpec)}\n\n"
        f"{values(OptimizerFacts, TrainableTensor, ArtifactFile)}\n\n"
        f"{values(BackboneSpec, StepSpec, ReducedPrefix, MemoryEstimate, BuildInfo)}"
    ),
    "metrics": lambda: values(UpdateMetrics),
    "whole": lambda: f"{fields(messages.WholeUpdate)}\n\n{code_block(WHOLE)}",
    "closings": closings,
    "errors": errors,
    "rejections": rejections,
    "limits": limits,
    "encodings": encodings,
    "augmentation": augmentation,
    "bound": bound,
    "protection": lambda: values(TaskProtection, SignedStatement, Statement),
    "blank": lambda: json_block(blank_metrics(None).model_dump(exclude_defaults=True)),
    "protection-vectors": protection_vectors,
}


def rendered(page: str) -> str:
    """Return the page with all generated parts.

    Raises:
        KeyError: a mark names an unknown part.
    """
    return PART.sub(lambda match: f"{match[1]}{PARTS[match[2]]()}\n{match[3]}", page)


def main(arguments: list[str]) -> int:
    """Write the page, or return 1 if it is out of date and ``--check`` is given."""
    page = PAGE.read_text()
    missing = PARTS.keys() - {name for _, name, _ in PART.findall(page)}
    for name in sorted(missing):
        sys.stderr.write(f"{PAGE.name} has no mark for {name}\n")
    return keep(PAGE, rendered(page), arguments, sound=not missing)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
