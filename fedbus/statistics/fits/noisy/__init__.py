"""Fit a table from sums with noise, which gives each row differential privacy.

The promise rests on the site alone. ``bounded_sums.py`` and ``scores.py`` return sums that one row moves by at most 1,
for any model. The site adds noise to them, and pays from its budget. All other modules work only with the noisy totals.

A noisy Hessian is too poor for Newton's method. So the fit takes many short steps, and averages their gradients. Open
``fit.py`` first.

The norm 1 that a row may add to a sum is its *bound*. Sites compute with scaled *features* of the inputs, and only the
result is converted to the terms of an exact fit. Here, a *knot* is a category, or a point on the axis of a number.
Histograms and features have a value at each knot, and a last one for missing values.
"""
