"""A client's part of protected runs, written from docs/reference/protocol.md with ``cryptography``, without fedbus.

``ProtectedClient`` extends the client of documented_client.py, and sends a random change as well.
"""

import base64
import json
import os

import numpy as np
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PublicKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from tests.broker.gateway.documented_client import Client

BLANK = {"predictions": [], "examples": 1, "mismatched_images": 0, "trained_images": 0}
SUITE = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_128_GCM)


class RunRefused(Exception):
    """The client must not train for the run. Send ``task.failed`` with ``refuses_run``."""


class ProtectedClient(Client):
    """A client for protected runs only. ``demands`` are the keyword arguments of ``checked_statements``."""

    abilities = ("protection",)

    def __init__(self, url, token, name, **demands):
        super().__init__(url, token, name)
        self.demands = demands

    async def work(self, task):
        """Do a task, and return the masked update, its metrics and its seals."""
        spec = json.loads(await self.fetch(task["spec"]))
        statements = checked_statements(task, spec, **self.demands)
        # A real client trains here.
        update = np.random.default_rng(task["seed"]).normal(0, 1e-3, spec["base_model"]["size"] // 4).astype("f4")
        seeds = [os.urandom(32) for _ in statements]
        seals = [sealed(seed, statement, task) for seed, statement in zip(seeds, statements, strict=True)]
        return masked(update, spec["protection"]["clip_norm"], 0.75, 2.0, seeds), BLANK, seals


def checked_statements(task, spec, *, pins=None, min_noise=0, min_users=0):
    """Return the statements of the task's helpers, or raise ``RunRefused``. ``pins`` has keys by name."""
    protection = spec.get("protection")
    if not protection or spec.get("has_control") or spec.get("personal") or spec.get("ditto"):
        raise RunRefused("the run does not mask all that a client sends")
    statements, keys = [], {}
    for signed in protection["helpers"]:
        try:
            key = Ed25519PublicKey.from_public_bytes(decoded(signed["key"]))
            key.verify(decoded(signed["signature"]), b"fedbus helper 1\n" + signed["statement"].encode())
        except InvalidSignature:
            raise RunRefused("a signature is wrong") from None
        statements.append(json.loads(signed["statement"]))
        keys[statements[-1]["helper"]] = signed["key"]
    terms, *others = ({**statement, "helper": "", "seal_key": ""} for statement in statements)
    if (spec["run"], spec["round"]) != (task["run"], task["round"]) or len(keys) < len(statements):
        raise RunRefused("the spec is for another task, or names a helper twice")
    if (terms["version"], terms["run"], terms["config"]) != (1, task["run"], protection["config"]):
        raise RunRefused("the statements are not for this run")
    if any(other != terms for other in others):
        raise RunRefused("the statements differ")
    if not (pins or {}).items() <= keys.items() or terms["noise"] < min_noise or terms["min_users"] < min_users:
        raise RunRefused("the run does not meet this client's demands")
    return statements


def masked(update, clip_norm, accuracy, loss, seeds):
    """Return the bytes to upload for an update, float32 [n]."""
    norm = np.linalg.norm(update.astype("f8"))
    if not np.isfinite(norm):
        update, loss = np.zeros_like(update), 10.0
    elif norm > clip_norm:
        update = update * np.nextafter(np.float32(clip_norm / norm), np.float32(0))
    report = np.array([norm <= clip_norm, accuracy, loss / 10]).clip(0, 1)
    values = np.concatenate([update.astype("f8") * 2**32, (report - 0.5) * clip_norm * 2**30])
    total = np.rint(values).astype("<i8").view("<u8")
    for seed in seeds:
        stream = Cipher(algorithms.AES(seed), modes.CTR(bytes(16))).encryptor()
        total += np.frombuffer(stream.update(bytes(total.nbytes)), "<u8")
    return total.tobytes()


def sealed(seed, statement, task):
    """Encrypt a seed for the helper of this statement."""
    lines = [
        "fedbus seal 1",
        task["run"],
        str(task["round"]),
        task["user"],
        statement["helper"],
        task["spec"]["sha256"],
    ]
    key = X25519PublicKey.from_public_bytes(decoded(statement["seal_key"]))
    return base64.urlsafe_b64encode(SUITE.encrypt(seed, key, "\n".join(lines).encode())).decode().rstrip("=")


def decoded(text):
    return base64.urlsafe_b64decode(text + "==")
