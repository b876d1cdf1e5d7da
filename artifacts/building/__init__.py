"""Build an artifact folder from a torch model. `build` has the entry point. All modules here need torch."""
