"""The rules of runs and rounds, without I/O: open rounds, accept updates, close rounds and compute models.

The rules are state machines: ``fold`` applies an event, and ``decide`` returns the next action. A ``Driver`` carries it
out, and the resulting events come back through ``fold``. Start with ``run_state``, the dispatcher's rules, which lists
the steps of a round. Then read ``state`` and ``aggregation``, the aggregator's rules.

No rule names a kind of run. Where runs differ, it asks the run's ``Learning`` or ``Population`` (``kinds``).

A *straggler* is a user that the run simulates as slow.

The main files by subject:

- Settings that conflict: ``settings``, ``protected_settings``, ``model_requirements``.
- Opening a round: ``run_state``, ``intents``, ``user_selection``, ``task_specs``, ``stopping``.
- Which updates count: ``update_checks``, ``router``, and ``state`` with its variants ``asynchronous`` and
  ``standing_updates``.
- From updates to a model: ``aggregation``, ``round_sum``, ``server_update``, and ``partial_sums`` for several
  aggregators. ``integer_sum`` is for the kinds that solve for a model instead.
- Secure aggregation and differential privacy: ``run_protection``, ``privacy_budget``, ``helper_rules``, ``unmasking``.
- Simulated Byzantine users: ``attacks``.
"""
