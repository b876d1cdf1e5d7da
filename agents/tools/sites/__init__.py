"""A site, which trains and evaluates on data that never leave it: ``fedbus site join``."""
