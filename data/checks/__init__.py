"""Check prepared data for what makes figures too good or meaningless, whatever format they came from.

Start with ``check.py``, which runs the rules. ``survey.py`` has the measures that they share. Each rule states its
evidence and its limits. The thresholds are judgements, chosen so that the faults in ``tests/unit/data/test_checks.py``
are found while the sound data there get no finding. A finding only warns, and never changes the data.

Most rules choose pairs of examples, such as neighbours in time, and ask how alike they are. This needs no model, and
works for classes and regression targets alike.

- An *order* is an array of indices into a ``Survey``, and *pairs* are such indices [n, 2].
- Pairs *explain* a share of the label: 1 if their labels always agree, and 0 if they agree only by chance. A column
  explains as much as the pairs with equal or adjacent values in it.
- An input's *distance* is how much it differs within some pairs, where 1 is as much as within control pairs.
- A *leak* is an input that gives the label away, and is probably unknown at the time of a prediction. An *honest* input
  is known in time.
- A *person* is anything with several examples, such as a patient, a lesion or a machine.
- A *probe* is one of the few examples that a costly rule examines.
"""
