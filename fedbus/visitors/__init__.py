"""Learn from the visitors of a website, who keep their examples and come at any time.

A round names no users. It has *places*, which any visitor can take. In its events, ``user`` names the place, and
``client`` the visitor. A *removal* is a round without tasks that takes earlier rounds or visitors out of the model.

Start with ``run_kinds``, which attaches this package to the agents, and then read ``visitor_round``. With class sums,
``answer_round``, ``further_places`` and ``removal_round`` apply too. ``routes`` lists the paths for web pages.
"""
