"""The aggregator: adds a round's updates, closes it at its quorum, and publishes the new model.

A round is planned, and then collects updates until it is closed. Its deadline can be extended meanwhile. It is *over*
once its model is published, or once it has failed.

Start with ``service``. Several aggregators split large rounds, in ``distributed_aggregation``.
"""
