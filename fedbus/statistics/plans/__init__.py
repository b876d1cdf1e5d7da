"""Read an analyst's ``plan.toml`` into a ``StudyPlan``. No text of it is ever evaluated as code.

``plan_file`` checks the keys, and ``syntax`` parses each text into ``Node``s. A ``Scope`` turns a node into a typed
``Value``, with the columns that declarations and summaries describe. ``formulas`` gives these values their roles.

A category has a *code*, which is how the sites write it, and a *name* to print. Equal names make one *level*.

Open ``reading.py`` first.
"""
