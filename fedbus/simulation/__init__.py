"""Simulate a whole run in one process, with the rules of the agents and without a broker.

Open ``simulate`` first, which puts the parts together. The ``SimulatedRun`` in ``run`` applies the rules. It hands the
tasks of each round to an *executor*: this process, its workers, or a cluster. There, a learner trains each user.
``arrivals`` decides when the updates come back, if need be in the *virtual time* of a *fleet*, the simulated devices of
all users. A *trace* is a file with measurements of real devices. The option ``devices`` names a fleet, whereas
``device`` is the processor on which torch trains.

- Executors: ``executors``, ``workers``, ``worker_pool``, ``processes`` and ``cluster``.
- Learners: ``learner``, ``custom_training`` and the modules named ``…_learner``. ``round_data`` has their inputs,
  and ``labelled_rows`` those that cross the users' borders.
- Fleets: ``fleet``, ``devices`` (drawn at random), ``traces`` and ``device_faults``.
- Other parties: ``held_out_evaluations`` and ``helpers``.
- Limits on memory: ``kept_objects``, ``kept_states`` and ``partial_sums``.

A *central baseline* is a run whose only user trains on the examples of all, which are called *pooled*.
"""
