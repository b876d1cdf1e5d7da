"""Images: decode and resize them, write them into a dataset, and find duplicates.

All images of a dataset are stored with one size and one number of channels.

Start with ``writing.py``, which turns a list of ``ImageSource`` into a dataset, with the help of ``decoding.py``.

Grey images with more than 8 bits per pixel, such as X-rays, are called *deep*. They are scaled to 8 bits by the
``GreyRange`` of their dataset.
"""
