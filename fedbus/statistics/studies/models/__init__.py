"""Fit the regressions of a plan, as R's ``lm``, ``glm`` and ``coxph`` do on the pooled rows.

The first round has *moments*, which standardise the columns. Each further round is a Newton step of all *variants*: the
model itself, each crude model, and the model without its sites' intercepts. Near the optimum, sites add the *details*
that clustered errors and the checks of assumptions need. A *cell* is a combination of the levels of a term's factors.

Open ``analysis.py`` first. Sites run ``rows.py``, ``counts.py``, ``part.py`` and ``likelihoods.py``.
"""
