"""Test vectors of protected runs: seals, masks, masked updates, signed statements, and tasks that a client refuses.

Bytes are hexadecimal, except where the protocol uses base64url. 64-bit integers are texts, which JavaScript reads
exactly.
"""

from __future__ import annotations

import hashlib
from dataclasses import asdict
from typing import Any

import numpy as np
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.privacy.accounting import epsilon_of
from fedbus.agents.core.privacy.client_rules import ClientPolicy, check_task
from fedbus.agents.core.privacy.client_uploads import masked_bytes
from fedbus.agents.core.privacy.masks import key_stream
from fedbus.agents.core.privacy.seals import SealContext, open_seal, public_key_of, to_text
from fedbus.agents.core.privacy.signed_statements import sign
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.protection import DEFAULT_DELTA, SignedStatement, Statement, TaskProtection
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.errors import FedbusError
from tests.support.builders import ANY_REF, ref_of

Case = dict[str, Any]
SEEDS = (bytes(range(32)), bytes(range(32, 64)))
SEAL_KEY = X25519PrivateKey.from_private_bytes(bytes(range(64, 96)))
IDENTITIES = {
    name: Ed25519PrivateKey.from_private_bytes(bytes(range(first, first + 32)))
    for name, first in (("north", 96), ("own", 128))
}
CONFIG = hashlib.sha256(b"config").hexdigest()
SEAL = "BurUz8ZIfZsc0WN9RxQxKmrZrh4PavEzxslV01fGUAKO1QMyEV9EXbxygxdN68B0UnREo-qxgV9hPx_TK6YP-WWXt6w8ZW5ydzotfZGXxxI"
"""Each seal is random, so this one was recorded."""


def protection_cases() -> Case:
    """Return the content of protection.json."""
    return {
        "seal": _seal(),
        "masks": [_mask(values) for values in (1, 5, 70_001)],
        "masking": [
            _masking("within the norm", [0.5, -1, 0, 0.25, 127], 128, mismatched=1, loss=2.0),
            _masking("clipped", [3, -4, 0, 12], 1, mismatched=3, loss=25.0),
            _masking("exactly the norm", [3, -4], 5, mismatched=0, loss=None),
            _masking("ties", [half * 2.0**-33 for half in (1, 3, 5, -1, -3, -5)], 1, mismatched=4, loss=0.125),
        ],
        "statement": {"private_key": IDENTITIES["north"].private_bytes_raw().hex(), **_signed("north").model_dump()},
        "tasks": _tasks(),
        # The noise, the sums, and ε compared with zeros and with any other updates.
        "epsilons": [
            [noise, sums, epsilon_of(noise, sums, DEFAULT_DELTA), epsilon_of(noise / 2, sums, DEFAULT_DELTA)]
            for noise, sums in ((0.601, 1), (0.5, 2), (0.5, 10), (1.3, 3), (12, 1), (0.9, 40), (1_000, 1))
        ],
    }


def _seal() -> Case:
    context = SealContext("shop", 1, "user-007", "north", hashlib.sha256(b"{}").hexdigest())
    assert open_seal(SEAL, SEAL_KEY, context) == SEEDS[0]
    assert open_seal(SEAL, SEAL_KEY, context._replace(user="user-008")) is None
    return {
        "private_key": SEAL_KEY.private_bytes_raw().hex(),
        "seal_key": public_key_of(SEAL_KEY),
        "context": context._asdict(),
        "info": context.info.decode(),
        "seal": SEAL,
        "seed": SEEDS[0].hex(),
    }


def _mask(values: int) -> Case:
    mask = key_stream(SEEDS[0])(8 * values)
    digest = hashlib.sha256(mask).hexdigest()
    return {"seed": SEEDS[0].hex(), "values": values, "last": mask[-8:].hex(), "sha256": digest}


def _masking(name: str, update: list[float], clip_norm: float, *, mismatched: int, loss: float | None) -> Case:
    delta = np.array(update, np.float32)
    metrics = UpdateMetrics(predictions=(), examples=4, mismatched_images=mismatched, trained_images=4, loss_last=loss)
    return {
        "name": name,
        "update": delta.tolist(),
        "clip_norm": clip_norm,
        "metrics": metrics.model_dump(include={"examples", "mismatched_images", "loss_last"}),
        "seeds": [seed.hex() for seed in SEEDS],
        "integers": [str(value) for value in np.frombuffer(masked_bytes(delta, metrics, clip_norm, ()), "<i8")],
        "upload": masked_bytes(delta, metrics, clip_norm, SEEDS).hex(),
    }


def _signed(helper: str, **changes: Any) -> SignedStatement:
    statement = Statement(
        run="shop",
        config=CONFIG,
        helper=helper,
        seal_key=public_key_of(SEAL_KEY),
        min_users=10,
        noise=0.5,
        max_participations=10,
        max_staleness=0,
        epsilon=46.3,
        delta=1e-5,
    )
    return sign(statement.model_copy(update=changes), IDENTITIES[helper])


def _tasks() -> list[Case]:
    own, north = _signed("own"), _signed("north")
    both, pinned = (own, north), {"north": north.key}
    changed = north.model_copy(update={"statement": north.statement.replace("0.5", "5.0")})
    bare = north.model_copy(update={"signature": to_text(IDENTITIES["north"].sign(north.statement.encode()))})
    return [
        _task("a plain run without demands", ()),
        _task("a protected run without demands", both),
        _task("all demands are just met", both, ClientPolicy(True, pinned, 0.5, 10)),
        _task("a plain run, protection is required", (), ClientPolicy(requires_protection=True)),
        _task("a plain run, a helper is pinned", (), ClientPolicy(pins=pinned)),
        _task("a plain run, noise is required", (), ClientPolicy(min_noise=0.5)),
        _task("the pinned helper is missing", (own,), ClientPolicy(pins=pinned)),
        _task("the pinned helper has another key", both, ClientPolicy(pins={"north": own.key})),
        _task("too little noise", both, ClientPolicy(min_noise=0.6)),
        _task("too few users", both, ClientPolicy(min_users=11)),
        _task("the run asks for the user's state", both, has_control=True),
        _task("the text was changed after signing", (changed,)),
        _task("the signature lacks the prefix", (own, bare)),
        _task("a statement of another version", (_signed("north", version=2),)),
        _task("a statement for another run", (_signed("north", run="other"),)),
        _task("a statement for another config", (_signed("north", config="0" * 64),)),
        _task("the helpers promise different noise", (own, _signed("north", noise=0.25))),
        _task("a helper is named twice", (north, north)),
        _task("the spec of another round", both, round=2),
    ]


def _task(name: str, helpers: tuple[SignedStatement, ...], policy: ClientPolicy | None = None, **changes: Any) -> Case:
    """Return a task with the text of its spec. ``refusal`` is the code of the error, or null if the client trains."""
    spec = TaskSpec(
        run="shop",
        round=1,
        artifacts=ANY_REF,
        base_model=ANY_REF,
        learning_rate=0.03,
        epochs=1,
        augmentations=0,
        augmentation=default_augmentation(),
        encoding="masked" if helpers else "float32",
        protection=TaskProtection(config=CONFIG, clip_norm=1.0, helpers=helpers) if helpers else None,
    ).model_copy(update=changes)
    text, policy = spec.model_dump_json(), policy or ClientPolicy()
    task = TaskAssigned(
        run="shop", round=1, user="user-007", shard=ANY_REF, labels=(1, 2), spec=ref_of(text.encode()), seed=7
    )
    case = {"name": name, "task": task.model_dump(mode="json"), "spec": text, "policy": asdict(policy)}
    # Only native clients have this demand.
    del case["policy"]["max_epsilon"]
    try:
        check_task(task, spec, policy)
    except FedbusError as error:
        return {**case, "refusal": error.code, "message": error.message}
    return {**case, "refusal": None}
