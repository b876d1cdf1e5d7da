"""Do the work of a site with ``--epsilon``. Nothing that leaves it depends on a row, except through paid noise.

Open ``learner.py`` first. It computes bounded sums, and ``releases.py`` adds their noise and pays for it. A *question*
is a text that identifies what the coordinator asks for, and a repeated question gets the stored release. A *version* is
a digest of the site's files.
"""
