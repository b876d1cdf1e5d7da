"""Describe the Flower apps that fedbus cannot run, each with a message and a hint.

The start of a run finds them in the sources, and a site finds them in the imported app.
"""

SECURE_MODS = ("secagg_mod", "secaggplus_mod")
SECURE_AGGREGATION = (
    "the app has a mod for secure aggregation, which needs the workflow of its ServerApp",
    "remove secaggplus_mod or secagg_mod from the ClientApp, and start the run with --masked, which hides each update",
)
NO_TRAINING = (
    "the app has no function for plain training: neither @app.train() nor fit",
    "fedbus sends only train and evaluate; queries and named actions need the ServerApp, so run this app with Flower",
)
