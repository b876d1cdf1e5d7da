"""Solve for the linear head of a frozen backbone from sums over examples: the strategy ``class-sums``.

A user scales the features of each example to length 1, and sends their sum for each class (``learning.class_sums``).
The server keeps what it has received (``memory``), leaves out what its trusted examples contradict (``gate``), and
solves a linear discriminant analysis (``discriminant``). Sums add up, so the order of their arrival does not matter.
Start with ``run_kinds``, which attaches this package to the agents, and then read ``head_sum`` and ``memory``.

Sites that label their own photos with a teacher send sums of ``groups`` (``taught``). Each update replaces that site's
earlier one, so these runs need no memory (``taught_sum``).

A *part* is the share of one class in one update, or in one masked round: the mean features, the count and the weight of
its examples (``parts``). Parts are kept apart from the total, so that they can be removed again. The *Gram matrix* is
the sum of the features' outer products.
"""
