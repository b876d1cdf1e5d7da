"""The doubts that go with an exported model, which are read from single events."""

from fedbus.agents.core.schemas.real_users import DOUBTS
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.runs.stored_doubts import find_doubts
from tests.support.builders import START, config, run_started
from tests.support.site_views import SITES, joined


async def test_the_doubts_of_a_site_count_although_it_first_waited_for_its_approval() -> None:
    bus = MemoryBus(EventLog(lambda: START), MemoryObjects())
    started = run_started(config().model_copy(update={"sites": SITES}))
    await bus.publish(started)
    await bus.publish(joined("lyon", problem="undecided"))
    await bus.publish(joined("lyon", attempt=2, examples=800, doubts=("leak",)))
    assert await find_doubts(bus, started, 1, is_independent=False) == (f"lyon: {DOUBTS['leak']}",)
