"""Do the work of a site with ``--epsilon``. Nothing that leaves it depends on a row, except through paid noise."""
