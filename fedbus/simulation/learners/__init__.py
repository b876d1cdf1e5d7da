"""The ways to train and evaluate simulated users, wherever that happens. Open ``learner.py`` first."""
