"""Compare the sites' own effects with each other, and the predictions of given coefficients with the outcomes.

A site is *able* for a coefficient if its own rows give that a finite estimate. A *score* is one figure of a validation.

- Differences between sites: ``site_effects.py``, with ``own_fit.py`` and ``meta_analysis.py``.
- Given coefficients: ``validation.py`` with ``scores.py``, and ``calibration.py``. Both use ``predictions.py``.
"""
