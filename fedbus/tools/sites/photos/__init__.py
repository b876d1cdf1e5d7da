"""A site in a run in which a teacher labels its photos. Open ``collection.py`` first."""
