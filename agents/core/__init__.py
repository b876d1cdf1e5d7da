"""The rules of federated learning as plain functions and state machines, without asyncio, NATS, sockets or clocks.

Times are arguments, and random numbers come from the run's seed. A recording therefore replays to the same decisions.

Start with ``schemas.events``, the messages between the agents. Then ``rounds`` has the decisions of the dispatcher and
the aggregator, and ``client_protocol`` those of the gateway.
"""
