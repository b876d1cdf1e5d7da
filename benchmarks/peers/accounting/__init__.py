"""Google's dp-accounting, which checks the ε of a site."""
