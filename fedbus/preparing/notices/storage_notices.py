"""Tell the operator before a run starts if it will need much of the broker's disk, or more than is free."""

from __future__ import annotations

from fedbus.agents.core.learning.encodings import encoded_size
from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.connection import DEFAULT_STORE, read_connection
from fedbus.bus.broker.full_disk import USABLE_SHARE
from fedbus.bus.interface import Objects
from fedbus.bus.objects.store import ObjectStore
from fedbus.bus.process.disks import free_bytes
from fedbus.data.wording import size_text
from fedbus.preparing.notices.data_notices import DataNotice

NOTABLE_BYTES = 10**9
"""Storage from which a run states its estimate, even if the disk has room or its size is unknown."""


def stored_bytes(config: RunConfig, parameters: int) -> int:
    """Return the bytes of all updates and models of a run. The run must have a fixed number of rounds.

    This includes the state that some methods store with each update, and the sum of masks that each helper of secure
    aggregation sends in a round. Events and the vectors that some strategies keep come on top.
    """
    # Parameters are float32.
    model = 4 * parameters
    update = encoded_size(config.encoding, parameters)
    state = model if config.keeps_user_state else 0
    sums = update * len(protection_of(config).helpers)
    return config.rounds * (config.round_updates * (update + state) + sums + model)


def storage_notices(config: RunConfig, parameters: int, objects: Objects | None) -> list[Notice]:
    """Return a line with the run's storage if that is large, and a warning if the broker's disk has less room."""
    # An endless run has no total size, and only an ObjectStore is a direct connection to a broker's storage.
    if config.is_endless or not isinstance(objects, ObjectStore):
        return []
    needed = stored_bytes(config, parameters)
    estimate = f"The run keeps the updates and the model of every round: about {size_text(needed)}"
    room = _room_of_local_broker(objects)
    if room is not None and needed > room:
        warning = (
            f"{estimate}, but the broker's disk has room for {size_text(room)}. The run waits when the disk is full. "
            "Free some space, or choose fewer `rounds` or a smaller `training.encoding`."
        )
        return [DataNotice(warning, is_warning=True)]
    return [DataNotice(f"{estimate} on the broker's disk.")] if needed >= NOTABLE_BYTES else []


def _room_of_local_broker(objects: ObjectStore) -> int | None:
    """Return the bytes that the broker can still store.

    Return None unless the broker was started in the current folder, because the disk of any other one is unknown.
    """
    local = read_connection()
    if local is None or local.nats_url != objects.bucket.connection.settings.url:
        return None
    # Each broker of a local cluster keeps a copy on the same disk.
    copies = len(local.nats_url.split(","))
    return int(USABLE_SHARE * free_bytes(DEFAULT_STORE) / copies)
