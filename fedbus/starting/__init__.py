"""Start, configure and cancel runs, for the command line, the dashboard and Python programs.

Open ``run_commands.py`` first, and then ``run_setup.py``, which publishes a run's first event.

A *draft* has only the settings that were chosen, in nested *tables* as in TOML. *Resolving* it gives the complete,
valid config. A *successor* is a new run that starts from a model of an earlier one, and a *fork* is a successor that
continues the earlier run exactly. A *notice* is a line that the requester reads before a run starts. The *form* of data
is the type and shape of one example.

- Settings: ``run_file``, ``parsing``, ``counts``, ``resolving``, ``training_defaults``, ``data_defaults`` and
  ``run_toml``.
- Preparing data: ``data_preparation``, ``image_preparation``, ``half_order``, ``prepared_data`` and ``data_summary``.
- Models: ``default_model``, ``pretrained_artifacts`` and ``pretrained_input``.
- Sources: ``run_sources`` names them, ``run_data`` reads them, ``data_checks`` checks them, and ``stored_sources``
  stores them.
- Special starts: ``attack_start``, ``fit_start``, ``head_start`` and ``site_start``.
- Notices: ``start_notices``, ``data_notices``, ``code_notices`` and ``storage_notices``.
- Successors: ``from_run``, ``inheritance``, ``forking`` and ``lineage``.
- Reading runs: ``run_lookup``, ``run_models``, ``stored_doubts`` and ``photos``.
- Sites and researchers: ``site_invitations``, ``site_lookup``, ``site_budgets``, ``budget_advice``,
  ``accountability`` and ``gateway_bus``.
- Taking data out: ``undo``, ``deletion`` and ``removals``.
"""
