"""The one way from a request to a run, for commands, Python, run files and the dashboard.

A *request* has the draft of a run's settings. It is immutable, and each step of the preparation returns one with a more
complete draft. The *kind* of a run depends on who holds the examples: the server, sites or visitors. *Raw* data are
files as people have them, such as a folder of photos. ``fedbus.starting`` defines drafts and their resolving,
and starts the prepared run.

Open ``preparer.py`` first, which lists the steps.

- Shared by all kinds: ``request``, ``workspace`` and ``listener``.
- Data on the server: ``server_run``, ``server_data`` and ``raw_sources``.
- Labels and classes: ``photo_labels``, ``true_labels``, ``labeller_ahead``, ``held_out_features``, ``own_classes``
  and ``given_classes``.
- Sites and visitors: ``site_run``, ``site_model``, ``teacher_run``, ``visitor_run`` and ``labelled_files``.
- Ways to train: ``fit_run``, ``plan_run``, ``code_run``, ``code_settings``, ``new_head`` and ``recommended``.
"""
