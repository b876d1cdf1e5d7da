"""A site, which trains and evaluates on data that it keeps: ``fedbus site join``.

In this package, the *operator* is the person who runs that command. The site does not trust the coordinator: it checks
each request, and logs each message before it leaves.

Open ``following/followed_run.py`` first, which takes the site through one run. There, a ``SiteLearner`` computes
results, a ``Participant`` decides which of them leave, and ``connection.py`` sends them. ``rehearsal.py`` simulates
sites with the first two. Slow work gets a function ``check``, which raises an error once the result is no longer
needed. A function ``note`` takes sentences for the site's own log.

A value or class is *rare* if fewer than ``--min-count`` persons have it, and any other class is *full*. A *release* is
anything that the site computes from its data and sends. After a *problem*, such as data that do not fit, the site
reports its kind and stays out of the run.
"""
