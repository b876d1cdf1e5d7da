"""The one number on which a gateway and its sites, helpers, clients and researchers' commands must agree.

No code reads or writes the messages of another version. So a new number stops each run at sites until these have
upgraded too, or its deadline lets the others go on. A test fails if the fields or codes of a message change, but no
test notices a changed rule.

The fields ``type``, ``protocol``, ``token`` and ``client`` of ``hello`` must never change, and neither must those of
``/client.json``. Outdated programs need them to get their refusal.
"""

from __future__ import annotations

from typing import Literal

PROTOCOL_VERSION = 5
"""Increase it when a message between them changes, or a rule that a site, helper or client applies itself."""
VERSION_PARAMETER = "protocol"
"""The query parameter in which an HTTP request states it. Proxies may filter headers, but leave the query alone.

Each request of a site or helper has it, because the coordinator can upgrade in the middle of a run."""
OtherVersion = Literal["older", "newer"]
"""How a refused program compares with its gateway."""
