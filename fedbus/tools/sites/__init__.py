"""A site, which trains and evaluates on data that it keeps: ``fedbus site join``.

A site is an institution, such as a hospital. Its *operator* runs the command. The *coordinator* runs the server and
starts runs, which the operator sees as *studies*. The site does not trust the coordinator: it checks each request, and
logs each message before it leaves.

``service`` connects the site, and ``followed_run`` takes it through one run. There, a ``Participant`` decides which
results leave, and a ``SiteLearner`` computes them.
"""
