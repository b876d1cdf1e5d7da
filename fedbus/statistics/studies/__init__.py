"""Compute all analyses of a study's plan from sums, in rounds that they share.

The analyst's file becomes a ``StudyPlan``: a typed tree without any text to evaluate. Each of its entries is carried
out by an ``Analysis``, which ends with a result or a *refusal*. ``StudyFit`` joins the sums of all analyses into one
update, so that rounds, masks and replays treat a study like any other fit.

A *criterion* is a condition that selects rows. A *variable* is an expression with a name, and a *factor* is a variable
with levels. A value is *unfit* if its cell breaks the plan's declaration, or if it is undefined, such as log(0).

Open ``plan.py`` first, and then ``analysis.py``. ``subsets.py`` and ``singled_out.py`` have the rules for all analyses.
"""
