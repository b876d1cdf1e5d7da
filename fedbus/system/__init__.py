"""Run all of fedbus on one machine: the broker, agents and clients are separate, supervised processes.

A *browser* client is a tab of headless Chromium, and a *native* one is a Python process. Open ``local_system.py``
first.

- The server: ``local_system``, ``brokers``, ``pruning`` and ``settings``. ``migration`` opens its store.
- Processes: ``processes`` supervises them, and ``launching`` starts them, on Linux through ``fork_server``.
  ``side_programs`` runs single jobs, such as the preparation of an upload.
- Clients: ``client_mix``, ``local_clients``, ``chromium``, ``browser_features``, ``browser_joining`` and ``snaps``.
"""

AGENTS = ("labeller", "dispatcher", "aggregator", "evaluator", "gateway")
"""The names of the agents. Each is the package of ``fedbus.agents`` with this name."""
