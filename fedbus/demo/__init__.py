"""Carry out the main job on one machine, from the request to the report, for ``fedbus demo``.

Open ``job.py`` first, which has the five steps. They tell a ``DemoListener`` what happens, and print nothing.

The *teacher* is the model that labels, and the *student* the one that is trained. A demo has a *folder* for its data,
logs and results. That also keeps the broker's *state* until the end, so that an interrupted demo can continue.
"""
