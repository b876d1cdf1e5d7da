"""Views of a run, for the command line, reports and exports.

A view is built by *folding*: its ``fold`` method applies the run's events one by one, in stream order. Begin with
``RunView`` in ``run.py``. It builds on the views that agents need too, which are in ``fedbus.agents.core.views``.

An update *counts* while it is due to go into its round's model. A *doubt* is a sentence beside a score that gives a
reason to distrust it.

The files by subject:

- State: ``round.py``, ``real_user.py``, ``visitors.py``.
- Results: ``doubts.py``, ``user_results.py``, ``privacy.py``.
- Runs with a labeller: ``agreement.py``, ``comparison.py``, ``label_doubts.py``.
- Times and bytes: ``pace.py``, ``pauses.py``, ``steps.py``, ``round_profile.py``, ``spans.py``, ``cost.py``.
"""
