"""Check prepared data for what makes figures too good or meaningless, whatever format they came from.

`check.py` runs the rules, and `survey.py` has the measures that they share. Each rule states its evidence and its
limits. The thresholds are judgements, chosen so that the faults in `tests/unit/data/test_checks.py` are found while the
sound data there get no finding. A finding only warns, and never changes the data.
"""
