"""The gateway's core: its decisions about clients, tasks and updates, without I/O.

The core uses no network, broker, disk or clock. If an operation on them is necessary, the core queues an *effect*: an
object that describes the operation, such as ``WriteChunk``. The I/O code in ``fedbus.agents.gateway`` takes the effects
from the queue, performs them, and calls the core with their results. Start with ``gateway_core``, the entry point.
``updates`` has the path of an update.

Three more terms occur in many modules. The *stream* is the broker's log of all events, and an event's *sequence* is its
number there. The *spool* is the folder for the bytes of unfinished uploads.
"""
