"""Run all of fedbus on one machine: the broker, agents and clients are separate, supervised processes.

A *browser* client is a tab of headless Chromium, and a *native* one is a Python process. A *side program* does a single
job, such as the preparation of an upload. Open ``local_system.py`` first, which opens the store through ``migration/``
and hands the processes to the supervisor in ``processes.py``.
"""

AGENTS = ("labeller", "dispatcher", "aggregator", "evaluator", "gateway")
"""The names of the agents. Each is the package of ``fedbus.agents`` with this name."""
