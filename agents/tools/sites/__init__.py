"""A site, which trains and evaluates on data that it keeps: ``fedbus site join``."""
