"""The kinds of runs that need no extension: simulated users and sites, who train with an engine or with own code.

A run's *population* says whose examples it learns from, and its *learning* how it makes a model of them. The rules of
a round ask these two objects wherever runs differ. ``fedbus.agents.core.rounds.kinds`` lists their questions.

Start with ``ordinary``, which keeps all defaults. ``sites`` shows how a kind changes some of them.
"""
