"""Schemas of federated learning: its events, the settings of a run, and the specification of a round's tasks.

They are pydantic models whose fields have bounds. A program has to import the module ``events`` before it can publish
or read events, because the import registers them with the bus. Start with ``events``. The main files by subject:

- Events and the values in them: ``events``, ``results``, ``measures``, ``criterion``.
- Objects that events refer to: ``task_spec``, ``run_dataset``, ``manifest_files``.
- Settings: ``run_config`` and ``sources_spec`` declare them with ``setting``, and ``setting_list`` lists them.
  ``draft`` and ``fields`` hold them before their validation.
- Kinds of runs: ``run_kinds``, ``real_users``, ``visitors``, ``fits``, ``class_sums``, ``protection``, ``attacks``.

A *table* is a nested group of settings, such as ``training``, as in TOML. A *path* names a setting by its fields, as
events do: ``training.select``. A *key* names it as run files and Python do: ``training.train_on``.

A *real* user keeps its examples, unlike a simulated one. An *answer* is an example that a visitor has labelled. A
*measure* is any figure of quality, the *metric* is a run's main one, and the *criterion* selects its best round. The
*selection half* of the held-out examples is the validation split, and the *report half* is the test split.

Stored keys stay compatible, so some have another sense: ``images`` are any examples, ``kind`` is the task type, a run's
``owner`` is its researcher, a fit's ``study`` is its formula, and the ``answer`` of a dropped image is its raw label.
"""
