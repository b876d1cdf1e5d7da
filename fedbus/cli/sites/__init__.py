"""The commands of sites and helpers, and those with which a coordinator manages them.

Open ``site.py`` first, which lists the commands. ``site_join.py`` starts a site, whose work and terms are
in ``fedbus.sites``. A site's install lacks the server's packages, so its commands must not need them.
"""
