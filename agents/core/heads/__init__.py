"""Solve for the linear head of a frozen encoder from sums over examples: the strategy ``class-sums``.

An owner scales the features of each example to length 1, and sends their sum for each class (``learning.class_sums``).
The server keeps what it has received (``memory``), leaves out what its trusted examples contradict (``gate``), and
solves a linear discriminant analysis (``discriminant``). Sums add up, so the order of their arrival does not matter.
"""
