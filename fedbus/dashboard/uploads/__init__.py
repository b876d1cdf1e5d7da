"""Store the files that an administrator has sent for runs, an *upload*, and make data and a model of them.

A *job* does slow work in another process, its *worker*, so that the gateway stays responsive. Open ``jobs.py`` first.
"""
