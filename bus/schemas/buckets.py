"""Declare the buckets of the object store, and the logins that may use each.

NATS permissions cannot divide a stream, because a request names its message in the body. So objects with different
readers are in different buckets. The operator uses all of them, and the garbage collector deletes in all.
"""

from __future__ import annotations

from dataclasses import dataclass

from fedbus.bus.schemas.payload import EVERY_ROLE, GATEWAY, GC, OPERATOR, READER

SHARED = "objects"
UPDATES = "updates"
SITE_RESULTS = "sites"
HELD_OUT = "held_out"
KEY_SUBJECTS = f"$O.{SITE_RESULTS}.K.*"
"""Subjects of keys. They have a wildcard, because a push consumer can deliver into a stream's literal subject."""
EVENT_KEY_SUBJECT = f"$O.{SITE_RESULTS}.K.events"
"""Subject of the key for the private fields of events (``fedbus.bus.schemas.private_fields``)."""


@dataclass(frozen=True)
class BucketRights:
    """Who uses a bucket. Its writers may also read it."""

    name: str
    description: str
    writers: tuple[str, ...] = ()
    readers: tuple[str, ...] = ()

    def may_write(self, role: str) -> bool:
        """Return whether this role may store objects in the bucket."""
        if self.writers == EVERY_ROLE:
            return role != READER
        return role in (OPERATOR, *self.writers)

    def may_read(self, role: str) -> bool:
        """Return whether this role may read the bucket's objects."""
        return self.writers == EVERY_ROLE or role in (OPERATOR, GC, *self.writers, *self.readers)


BUCKETS = (
    BucketRights(SHARED, "immutable objects named by their SHA-256", writers=EVERY_ROLE),
    BucketRights(UPDATES, "updates and summaries of sites and visitors", writers=(GATEWAY, "aggregator")),
    BucketRights(
        SITE_RESULTS,
        "score sums, models and results of runs at sites",
        writers=(GATEWAY, "aggregator"),
        readers=("dispatcher", "evaluator"),
    ),
    # The gateway needs them for privacy audits, and for the photos that it shows to administrators.
    BucketRights(HELD_OUT, "held-out examples", readers=("evaluator", GATEWAY)),
)


def buckets_of(role: str) -> list[str]:
    """Return the names of the buckets that a role may read, the shared one first."""
    return [bucket.name for bucket in BUCKETS if bucket.may_read(role)]


def stream_of(bucket: str) -> str:
    """Return the name of a bucket's stream."""
    return f"OBJ_{bucket}"
