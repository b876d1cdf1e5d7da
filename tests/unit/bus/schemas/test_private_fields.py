"""A stored event shows its private fields only with the right key, and only on its own subject."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.events import UserJoined
from fedbus.bus.errors import MalformedEventError, PermissionDeniedError
from fedbus.bus.schemas.buckets import UPDATES
from fedbus.bus.schemas.envelope import Stored, new_event, parse_event
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.private_fields import KeyedFields, PrivateFields, new_key, require_private_fields
from tests.support.builders import RUN, START, planned, submitted

KEYED = KeyedFields(bytes(32), encrypts=True)
JOINED = UserJoined(run=RUN, user="north", attempt=2, examples=31, held_out=7, classes=(0, 2))
UPDATE = submitted("north", examples=31)
OF_SITE = UPDATE.model_copy(update={"update": UPDATE.update.model_copy(update={"bucket": UPDATES})})


@pytest.mark.parametrize("data", [JOINED, OF_SITE])
def test_only_the_key_restores_the_figures_of_a_site(data: Payload) -> None:
    event = new_event(data, source="test")
    stored = parse_event(KEYED.encrypt(event).to_json())
    assert '"examples":31' in event.to_json().decode()
    assert '"examples":31' not in PrivateFields().decrypt(stored).to_json().decode()
    assert KEYED.decrypt(stored).to_json() == event.to_json()
    assert KEYED.encrypt(event).privatedata != stored.privatedata, "a nonce is never used twice"
    assert KeyedFields(bytes(32), encrypts=False).encrypt(event) is event

    require_private_fields([Stored(1, START, event)])
    with pytest.raises(PermissionDeniedError):
        require_private_fields([Stored(1, START, event), Stored(2, START, stored)])
    for reader, changes in (
        (KeyedFields(new_key(), encrypts=True), {}),
        (KEYED, {"data": stored.data.model_copy(update={"user": "south"})}),
        (KEYED, {"privatedata": "abc"}),
    ):
        with pytest.raises(MalformedEventError):
            reader.decrypt(stored.model_copy(update=changes))


@pytest.mark.parametrize("data", [planned(3, 2), UPDATE])
def test_other_events_are_stored_as_they_are(data: Payload) -> None:
    event = new_event(data, source="test")
    assert KEYED.encrypt(event) is KEYED.decrypt(event) is event
