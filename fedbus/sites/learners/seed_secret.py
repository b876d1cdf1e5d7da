"""Give a site's own training code random seeds that the coordinator cannot compute.

Such code may add noise for privacy. A coordinator who knew the seed could generate the same noise, and subtract it. So
seeds are derived from a secret. It stays in the site's folder, so a restarted site repeats a task with the same result.

The coordinator could also cancel the noise by subtracting two different results that have the same noise. So a seed
depends on everything that the coordinator chooses for a call, and not only on the round.
"""

from __future__ import annotations

import hmac
import json
import logging
import secrets
from dataclasses import replace
from pathlib import Path

from fedbus.bus.process.files import replacing
from fedbus.own_code.child.messages import Seeds
from fedbus.sites.learner import SiteSetup

SECRET_FILE = "seed-secret"
"""The file in the site's folder. The site's operator can empty it to get the same seeds as a simulation of the run."""
log = logging.getLogger(__name__)


def with_secret(setup: SiteSetup, folder: Path) -> SiteSetup:
    """Return the setup with the secret from the site's folder, if the site has own code. Create a missing secret."""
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
        seed: the public seed, which the coordinator knows.
        facts: JSON values with everything else that the coordinator has chosen for the call.
    """
    if not secret:
        return Seeds(seed)
    digest = hmac.digest(secret, json.dumps([seed, *facts]).encode(), "sha512")
    # The code gets the 32-bit `seed`, and the 256-bit `entropy` seeds the global random generators. They come from
    # different bytes of the digest, so guessing the short seed reveals nothing about those generators.
    return Seeds(seed=int.from_bytes(digest[:4]), entropy=int.from_bytes(digest[32:]))
