"""Turn the recordings of an experiment's runs into the numbers that it compares. Open ``run_scores.py`` first.

Here, a *criterion* is any score that every round has, such as the loss, and its *curve* has its value for each round. A
*measure* reduces a whole run to one number, such as its final accuracy. A *cost* is a measure that counts rounds,
megabytes or seconds, possibly until a *target* score. It is infinite for a run that misses the target.
"""
