"""The rules of runs and rounds, without I/O: plan rounds, accept updates, close rounds and compute models.

The rules are state machines: ``fold`` applies an event, and ``decide`` returns the next action. A ``Driver`` carries it
out, and the resulting events come back through ``fold``. Start with ``plan``, the dispatcher's rules, which lists the
steps of a round. Then read ``state`` and ``aggregation``, the aggregator's rules.

A *straggler* is a user that the run simulates as slow. A *removal* is a round without tasks that takes the answers of
some rounds or visitors out of the class sums. In the events of a run with visitors, ``user`` names the place, and
``client`` the visitor.

The main files by subject:

- Settings that conflict: ``settings``, the ``*_settings`` of each kind of run, ``model_requirements``.
- Planning: ``plan``, ``intents``, ``user_selection``, ``task_specs``, ``stopping``.
- Which updates count: ``update_checks``, ``router``, and ``state`` with its variants ``asynchronous``,
  ``visitor_round``, ``answer_round`` and ``removal_round``.
- From updates to a model: ``aggregation``, ``round_sum``, ``server_update``, and ``partial_sums`` for several
  aggregators. ``fit_sum`` and ``head_sum`` solve for a model instead.
- Protected runs: ``run_protection``, ``privacy_budget``, ``helper_rules``, ``unmasking``.
- The shared model: ``model_choice``.
- Simulated hostile users: ``attacks``.
"""
