"""An event bus over NATS JetStream: write-once events, live messages, an object store and durable consumers.

It is independent of federated learning. An application declares its messages as classes that derive from ``Payload`` or
``Live``. Begin with ``Bus`` in ``fedbus.bus.client``.

All events are in one stream. Each has a NATS subject of its own, which follows from its data. Only the first valid
event on a subject counts, so publishing is safe to repeat. A *filter* is a subject with wildcards. *Live* messages are
not stored, and only current subscribers receive them. A *document* is an object in JSON, which may refer to further
objects. A *foreign* event is one that another program has written. Dead letters are in a stream of their own, the
*DLQ*, and are *open* until they are handled or dismissed. An event's *sequence* is its position in the stream, and a
*ref* names an object by its digest and size.

- ``schemas`` declares messages and their subjects.
- ``stream`` publishes and reads events, and ``workers`` shares them among processes.
- ``objects`` is the object store.
- ``broker`` has the connections, permissions and servers of NATS.
- ``memory`` implements the same ``interface`` without a broker, and ``recording`` saves a run in a file.
- ``process`` has the utilities that every process needs.
"""

if __name__ == "bus":
    # In the root of a checkout, Python also finds this folder by its own name, and would define each class twice.
    raise ModuleNotFoundError("bus is a part of fedbus: import fedbus.bus", name=__name__)
