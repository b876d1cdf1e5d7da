"""Views of a run, for the command line, reports and exports.

A *view* is the state of a run as far as displays need it. It is built by *folding*: its ``fold`` method applies the
run's events one by one, in stream order. Begin with ``RunView`` in ``run.py``.

Displays never ask which kind of run they show. They ask ``view.has`` (``contents.py``) what there is to show, and take
phrases that depend on the participants from ``view.wording`` (``wording.py``).
"""
