"""Simulate a whole run in one process, with the rules of the agents and without a broker.

``simulate`` puts the parts together. A ``SimulatedRun`` applies the rules. It hands the tasks of each round to a
*crew*: this process, its workers, or a cluster. There, a *learner* trains each user. ``arrivals`` decides when the
updates come back, if need be in the virtual time of a *fleet* of simulated devices.
"""
