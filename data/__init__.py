"""Datasets of images, vectors or text: store them, prepare them from files, and partition them across users.

`preparing/` converts a source into examples. It uses the readers in `formats/`, and `tables/` and `images/`.
"""
