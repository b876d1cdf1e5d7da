"""Give a site's own code seeds that the coordinator cannot compute, so that it cannot subtract the code's noise.

The secret stays in the site's folder, so a restarted site repeats a task with the same result. The coordinator could
also cancel the noise by subtracting two results that share it. So a seed depends on all that the coordinator chooses
for a call, and not only on the round.
"""

from __future__ import annotations

import hmac
import json
import logging
import secrets
from dataclasses import replace
from pathlib import Path

from fedbus.agents.runtime.own_code.child.messages import Seeds
from fedbus.agents.tools.sites.learner import SiteSetup
from fedbus.bus.process.files import replacing

SECRET_FILE = "seed-secret"
"""The file in the site's folder. An operator empties it to get the seeds of a rehearsal."""
log = logging.getLogger(__name__)


def with_secret(setup: SiteSetup, folder: Path) -> SiteSetup:
    """Return the setup of a live site with the secret in its folder. Create one at the first start with own code."""
    if not setup.code:
        return setup
    path = folder / SECRET_FILE
    if not path.exists():
        with replacing(path, mode=0o600) as file:
            file.write(secrets.token_hex(32).encode())
    secret = path.read_bytes().strip()
    if not secret:
        log.warning(
            "%s is empty, so the coordinator can compute every random number of your code, also its noise", path
        )
    return replace(setup, secret=secret)


def seeds_for(secret: bytes, seed: int, *facts: object) -> Seeds:
    """Return the seeds of a call of the code. Without a secret, ``seed`` stays as it is.

    Args:
        facts: JSON values that describe the call.
    """
    if not secret:
        return Seeds(seed)
    digest = hmac.digest(secret, json.dumps([seed, *facts]).encode(), "sha512")
    # The two parts are independent, so a guess of the short seed reveals nothing about the global generators.
    return Seeds(seed=int.from_bytes(digest[:4]), entropy=int.from_bytes(digest[32:]))
