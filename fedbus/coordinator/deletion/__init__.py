"""Withdraw sites and delete runs. Each first publishes an event that says so, and then erases what follows from it.

*Withdrawing* a site erases what it has sent, and whatever would allow computing that again. The models stay.

An event has one of three *fates*. It is *kept* with its objects, it is *erased*, or it is *released*: the event stays,
but no longer protects its objects from deletion. A *stray* is an object that no event names, such as a repeated update
or a site's summary.

Open ``removal.py`` first, which has the steps. ``fates.py`` and ``strays.py`` decide what goes.
"""
