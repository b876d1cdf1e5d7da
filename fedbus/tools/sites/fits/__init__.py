"""Do a site's work in a fit: read its rows, apply its rules, send sums, and score the models."""
