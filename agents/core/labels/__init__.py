"""Labels without I/O: match raw labels to classes, read label files, and simulate a labeller.

A *label* is the index of a class. An image is *dropped*, and so not trained on, if its raw label does not match exactly
one class. Start with ``labels``, which makes a user's labels by the rules in ``matching``.

A *true label* is one that a person has given. ``teaching`` carries these over to similar photos, and finds the photos
that a person should label next. A *raw label* is a labeller's text for an image, before it is matched to a class.
"""
