"""A site's work in regressions and analysis plans. Open ``fits/learner.py`` first: the others build on its rules."""
