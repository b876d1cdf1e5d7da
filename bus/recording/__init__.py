"""Recordings: files with the events of a run and the objects that they refer to.

A file has one JSON value on each line: a header, then the events, and then the objects in base64.

Start with ``files``, which writes and loads recordings. ``lines`` defines the format, and ``migration``
upgrades earlier ones.
"""
