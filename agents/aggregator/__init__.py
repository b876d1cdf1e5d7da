"""The aggregator: adds a round's updates, closes it at its quorum, and publishes the new model.

Several aggregators split large rounds.
"""
