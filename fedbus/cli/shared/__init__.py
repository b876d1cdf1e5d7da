"""Options, consoles and displays that several groups of commands use.

Open ``command_groups.py`` first, through which every command is loaded and run.

- Commands: ``command_groups``, ``help_screens``, ``async_commands`` and ``interruption``.
- Options: ``options`` makes them from the settings of a run, and ``run_options`` prepares a run from their values.
  ``from_options``, ``round_option``, ``token_options`` and ``shared_options`` have the others.
- Reaching the server and its runs: ``bus_commands``, ``gateway_address``, ``run_source`` and ``listed_runs``.
- Messages and progress: ``console``, ``data_messages``, ``data_suggestions``, ``progress_bar``,
  ``preparation_progress`` and ``terminal_listener``.
- Live displays: ``redrawing``, ``terminal_layout`` and ``terminal_text``.
"""
