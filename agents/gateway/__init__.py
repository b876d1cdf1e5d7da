"""The gateway, to which all clients connect by WebSocket and HTTP.

It assigns tasks, receives updates, and serves objects and the dashboard. The *core*, the package
``fedbus.agents.core.client_protocol``, decides which client gets a task and which update is accepted. It requests I/O
by queuing *effects*, which this package performs. The docstring of the core explains how.

A gateway follows the stream from the oldest open run on, and meanwhile *recalls* the runs that had finished before its
start. It is *open* while it has no tokens and listens only on this machine. Everybody may then do everything. Otherwise
a valid token yields a *grant*: its role, and the run, site, helper or researcher that it is limited to. A grant *ends*
when its token expires or is revoked.

Start with ``web``, which lists every path. A request passes ``transport``, which guards the port, and reaches a handler
in ``routes``. All handlers share the ``driver``, which runs the core. ``service`` runs the process. ``versions``
refuses the programs of another version, and names the ``site_wheel`` that upgrades a site.
"""
