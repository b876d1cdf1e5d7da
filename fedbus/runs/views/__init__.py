"""Views of a run, for the command line, reports and exports.

A view is built by *folding*: its ``fold`` method applies the run's events one by one, in stream order. Begin with
``RunView`` in ``run.py``. It builds on the views that agents need too, which are in ``fedbus.agents.core.views``.

An update *counts* while it is due to go into its round's model. A *doubt* is a sentence beside a score that gives a
reason to distrust it.
"""
