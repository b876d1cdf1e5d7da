"""Fit a table from sums with noise, which gives each row differential privacy.

The promise rests on the site alone. ``bounded_sums.py`` and ``scores.py`` return sums that one row moves by at most 1,
for any model. The site adds noise to them, and pays from its budget. All other modules work only with the noisy totals.

A noisy Hessian is too poor for Newton's method. So the fit takes many short steps, and averages their gradients.
"""
