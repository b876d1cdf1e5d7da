"""Attacks by simulated users of a run, for experiments with robust aggregation.

An attack either changes the data of the hostile users (``backdoor_patch``, ``rounds.task_labels``), or *forges* their
updates: it replaces them after the training (``forging``). Start with ``hostile_users``, which sets an attack up.
A tab that trains on a person's own examples ignores the attacks on data.
"""
