"""The gateway's core: its decisions about clients, tasks and updates, without I/O.

The core uses no network, broker, disk or clock. If an operation on them is necessary, the core queues an *effect*: an
object that describes the operation, such as ``WriteChunk``. The I/O code in ``fedbus.agents.gateway`` takes the effects
from the queue, performs them, and calls the core with their results. Times that are floats are seconds of any monotonic
clock.

The *spool* is the folder for the bytes of unfinished uploads. An *attempt* is one client's try at a task, and the
*holders* of a task are its current leases. A client is *proven* if it has had an accepted update since it last exceeded
a timeout, and *idle* if it has waited in vain for a task without holders. An idle client may also do a slow client's
task, as a *backup*.

A *seat* is the right to use a site's token, which one process has at a time. An *excuse* is an event that stands in for
the message of an absent site, so that the run stops waiting. A *place* is a task that any visitor may take. The *shared
model* is the one that web pages load for their predictions.

Start with ``gateway_core``, the entry point. The main files by subject:

- The wire: ``messages``, ``frames``, ``error_codes``.
- Tokens: ``rights``, which decides what each gets, with ``object_kinds``; ``access``, ``grants``, ``seats``.
- Connections: ``presence``, ``connections``, ``client_registry``.
- Tasks: ``pool``, ``leases``, ``task_scheduler``, ``task_deadlines``, ``places``.
- The path of an update: ``updates``, ``uploads``, ``upload_rules``.
- What is read from the stream: ``runs``, ``open_run``, ``absence``, ``shared_model``, ``recent_objects``.
"""
