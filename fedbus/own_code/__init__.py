"""Run the training code of users in a child process with their own Python.

The code is either a Flower app or a *training file*: one Python module with ``train``, and any of ``initial``,
``load``, ``evaluate`` and ``save``. The *parent* is a site, a simulation, or the command that starts a run.

Open ``process.py`` first, which is the parent's end. ``child/`` has the other end. ``source.py``, ``app_check.py`` and
``server_app.py`` read the code without running it. ``model.py``, ``results.py`` and ``metrics.py`` convert its results.
"""
