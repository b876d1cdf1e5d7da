"""Read a site's files into examples and a summary, and notice when they change. Open ``site_data.py`` first.

An *invalid value* is a cell that does not fit the run's schema. The *split* puts each example on one of two *sides*,
training or held-out. The site *holds back* changed data that it cannot use, and sends nothing about them.
"""
