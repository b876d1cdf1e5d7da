"""The evaluator: compares each new model with the run's base model on the test set.

In a run at sites, the server has no held-out examples. Each site scores the models itself, and the evaluator pools the
sums of their ``user.evaluated`` events. An evaluation's *details* are an object with the results by class.

Start with ``service``.
"""
