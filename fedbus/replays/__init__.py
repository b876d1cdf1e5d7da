"""Replay a recorded run: repeat the decisions of every agent, and compare them with the recorded events.

The same events must lead to the same decisions and to bit-identical models. A replay runs the same code as the agents,
but needs only the recording with the run's events and objects, and no broker, browser or labeller. A run with secure
aggregation needs no secret either: its helpers publish the sum of the clients' masks, and the recording has that.

Each agent has a replay class, whose ``check`` gets every event in order and adds its differences to one ``Replay``.
Open ``replay.py`` first, which combines these classes, and then ``rounds.py`` for the aggregator. ``verify.py`` also
looks for missing events and objects, and ``what_if.py`` aggregates the recorded updates again. A *summary* is a
recording without the updates. What only old recordings need is in ``earlier_rules.py``.

A ``check`` that returns an ``EventOrReason`` gives the event that the agent's rules demand in place of the recorded
one, or the reason why they demand none. If it cannot judge an event, it returns the very payload that it got.
"""
