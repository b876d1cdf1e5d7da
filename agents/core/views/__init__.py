"""What follows from a run's events for agents and displays alike: its status, its best model and its shared one.

Displays never ask which kind of run they show. They ask ``view.has`` (``contents.py``) what there is to show, and take
phrases that depend on the participants from ``view.wording`` (``wording.py``).

A model's *merit* is its value of the criterion, negated if less is better.
"""
