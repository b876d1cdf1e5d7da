"""Define the values that events and messages share, and their limits: names, counts, digests and object references."""

from __future__ import annotations

import re
from typing import Annotated, Any

from pydantic import BaseModel, ConfigDict, Field, StringConstraints

MAX_USERS = 100_000
"""Largest number of users in a live run. Broker and agents keep several events for each of them."""
MAX_SIMULATED_USERS = 10_000_000
"""Largest number of users in a simulation. Their names alone take 700 MB."""
MAX_EXAMPLES_PER_USER = 50_000
"""Largest number of examples of a user, enough for a hospital. Events have a label or prediction for each, which takes
up to 5 bytes."""
MAX_CLASSES = 10_000
"""Largest number of classes in a dataset. An index then has at most four digits, which bounds the size of events with
many labels."""
MAX_CLASS_NAME = 200
"""Characters of the longest class name. Browser tabs reject a model that has a longer one."""

NAME_PATTERN = re.compile("[A-Za-z0-9][A-Za-z0-9_-]{0,63}")
SHA256_PATTERN = re.compile("[0-9a-f]{64}")

Name = Annotated[str, StringConstraints(pattern=f"^{NAME_PATTERN.pattern}$")]
"""The name of a run, user or client: valid as one token of a NATS subject."""
SiteName = Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9][A-Za-z0-9_-]{0,39}$")]
"""The name of a site. It is shorter than a ``Name``, because it becomes part of other names."""
Sha256 = Annotated[str, StringConstraints(pattern=f"^{SHA256_PATTERN.pattern}$")]
ObjectName = Annotated[str, StringConstraints(pattern=f"^sha256-{SHA256_PATTERN.pattern}$")]
RoundNumber = Annotated[int, Field(ge=0, le=1_000_000)]
MAX_SHORT_TEXT = 500
"""Most characters of a reason in a message. Senders cut longer ones, so that every event stays small."""
ShortText = Annotated[str, StringConstraints(max_length=MAX_SHORT_TEXT)]
ClassName = Annotated[str, StringConstraints(max_length=MAX_CLASS_NAME)]


class Frozen(BaseModel):
    """Base of immutable values on the bus. It rejects unknown fields, and numbers that JSON cannot represent."""

    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False)


def optional(default: object, description: str, **limits: Any) -> Any:
    """Return a pydantic field that is left out of JSON while it has its default.

    This way, a new field changes no digest of a stored message that does not use it.

    Args:
        limits: pydantic's limits, such as ``ge``.
    """

    def is_default(value: object) -> bool:
        if default is None:
            # Some values compare equal to None.
            return value is None
        return value == default

    return Field(default, description=description, exclude_if=is_default, **limits)


class Ref(Frozen):
    """A reference to an object, which is named by its SHA-256."""

    bucket: Name = "objects"
    name: ObjectName
    size: int = Field(ge=0, description="bytes")
    sha256: Sha256
    media_type: str = Field(default="application/octet-stream", max_length=100)

    @property
    def object_sha256(self) -> str:
        """SHA-256 of the whole stored object. It differs from ``sha256`` if this refers to a range of its bytes."""
        return self.name.removeprefix("sha256-")


class RefWithin(Ref):
    """A reference to a range of bytes inside an object.

    ``size`` and ``sha256`` are those of the range, ``name`` is that of the whole object.
    """

    offset: int = Field(ge=0, description="position of the first byte in the object")

    @property
    def alone(self) -> Ref:
        """The reference that the same bytes have as a separate object."""
        name = f"sha256-{self.sha256}"
        return Ref(bucket=self.bucket, name=name, size=self.size, sha256=self.sha256, media_type=self.media_type)
