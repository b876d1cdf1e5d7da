"""Name who runs a command, for events and the audit trail. It loads none of the rules of rounds, which need numpy."""

from __future__ import annotations

import os
import pwd

from fedbus.bus.schemas.audit import MAX_PERSON


def local_user() -> str:
    """Return the operating system's name for the user of this process. Environment variables do not change it."""
    try:
        return pwd.getpwuid(os.getuid()).pw_name[:MAX_PERSON]
    except KeyError:
        return f"user {os.getuid()}"
