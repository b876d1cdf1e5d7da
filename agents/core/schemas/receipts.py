"""The receipt from which a visitor's web page learns whether its update is part of a model.

An accepted upload can still be lost, for instance if its round fails. The page looks up its place in the receipt, and
compares the digest with that of its upload.
"""

from __future__ import annotations

from pydantic import Field

from fedbus.bus.schemas.values import Frozen, Name, Sha256


class Receipt(Frozen):
    """The response to ``GET /runs/{run}/receipts/{round}``: which of a visitor's updates a round has counted."""

    is_final: bool = Field(description="whether the round has its model or was dropped; until then nothing is listed")
    counted: dict[Name, Sha256] = Field(description="the digest of the visitor's update in the model, by its place")
