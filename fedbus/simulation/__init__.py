"""Simulate a whole run in one process, with the rules of the agents and without a broker.

Open ``simulate.py`` first, which puts the parts together. The ``SimulatedRun`` in ``run.py`` applies the rules. It
hands the tasks of each round to an *executor*: this process, its ``workers/``, or a ``cluster/``. There, a *learner*
trains each user. ``arrivals.py`` decides when the updates come back, if need be in the *virtual time* of a *fleet*, the
simulated devices of all users. The option ``devices`` names a fleet, whereas ``device`` is torch's processor.

A *central baseline* is a run whose only user trains on the examples of all, which are called *pooled*.
"""
