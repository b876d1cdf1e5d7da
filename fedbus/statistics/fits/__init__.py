"""Fit models from sums, so that the result equals that of the pooled examples.

In each round, every contributor sends sums over its examples. The aggregator adds them as integers, and solves for the
next model. ``interface.py`` defines these two sides.

The other modules fit tables; open ``table_fit.py`` first. The first round gives a *description* of the rows, with a
*tally* of counts and moments for each variable. Each further round is a step of Newton's method. If the rows change,
the fit begins a new *attempt*.

An *output* is one linear predictor: a numeric label has one, and k classes have k - 1. A *flag* is a column with only 0
and 1. A site's *rules* merge or withhold values that fewer than ``--min-count`` persons have. They also *refuse* a
step whose sums would rest on so few rows that they reveal them.

A *contributor* is a site or a simulated user. The *formula* lists a fit's covariates and outcome. A *term* makes the
columns of the design matrix for one covariate, and the *basis* is the intercept with all terms.

``noisy/`` and ``shared_minimum/`` are two variants of a fit, and ``run_fit.py`` chooses the one that a run needs.
"""
