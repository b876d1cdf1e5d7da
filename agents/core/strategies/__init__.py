"""Strategies turn the accepted updates of a round into the next model. Each class is found by its ``NAME``.

The aggregator adds a round's updates to the strategy's *accumulator*, and then calls its ``step``, which writes the
next model. Its *server state* is what it keeps between rounds besides the model, such as a momentum.

Start with ``strategy``, the interface, and then ``fedavg``, the simplest example. ``accumulators`` and
``stored_updates`` collect updates, and ``registry`` finds the classes.
"""
