"""Run all of fedbus on one machine: the broker, agents and clients are separate, supervised processes."""

AGENTS = ("labeller", "dispatcher", "aggregator", "evaluator", "gateway")
"""The agents, which are the server processes. Each is the package of ``fedbus.agents`` with this name."""
