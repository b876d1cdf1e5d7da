"""Draw a study's figures as SVG. Open ``panel.py`` first.

A figure is a function from a width to its *panels*, which stand below each other. A printed page ends only between two
panels. All lengths are in pixels.
"""
