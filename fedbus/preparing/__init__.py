"""Turn a request into a run that can start: its data, its model, its labels and its checks."""
