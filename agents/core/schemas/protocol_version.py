"""The one number on which a gateway and its sites, helpers, clients and researchers' commands must agree (ADR 70)."""

from __future__ import annotations

from typing import Literal

PROTOCOL_VERSION = 5
"""Increase it when a message between them changes, or a rule that a site, helper or client applies itself."""
VERSION_PARAMETER = "protocol"
"""The query parameter in which an HTTP request states it."""
OtherVersion = Literal["older", "newer"]
"""How a refused program compares with its gateway."""
