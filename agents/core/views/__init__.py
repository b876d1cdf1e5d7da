"""Views of a run, for the command line, reports and exports.

A view is built by *folding*: its ``fold`` method applies the run's events one by one, in stream order. Begin with
``RunView`` in ``run.py``.

Displays never ask which kind of run they show. They ask ``view.has`` (``contents.py``) what there is to show, and take
phrases that depend on the participants from ``view.wording`` (``wording.py``).

An update *counts* while it is due to go into its round's model. A model's *merit* is its value of the criterion,
negated if less is better. A *doubt* is a sentence beside a score that gives a reason to distrust it.

The files by subject:

- State: ``round.py``, ``real_user.py``, ``visitors.py``, and for lists of runs ``status.py``.
- Results: ``result.py``, ``best.py``, ``metric.py``, ``chance.py``, ``doubts.py``, ``user_results.py``, ``privacy.py``.
- Runs with a labeller: ``agreement.py``, ``comparison.py``, ``label_doubts.py``.
- Times and bytes: ``pace.py``, ``pauses.py``, ``steps.py``, ``round_profile.py``, ``spans.py``, ``cost.py``.
"""
