"""A lesson in which the phones of a class train one model: ``fedbus lesson``.

Each round of a lesson is a run with one round. Its visitors are the ready phones, and its base model is the
result of the round before. So phones can come and go, and the teacher can change the strategy between two rounds.

``messages`` declares what the pages send and see, and ``classroom`` has the rules. ``rounds`` carries out the rounds on
the bus, ``predictions`` predicts the teacher's photos, and ``routes`` serves the pages. ``service`` starts and deletes
everything.
"""
