"""Apply the minimum of persons to the masked total of all sites, and not to each site. Open ``fit.py`` first."""
