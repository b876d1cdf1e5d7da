"""A lesson in which the phones of a class train one model: ``fedbus lesson``.

The teacher's *laptop* is the server. The teacher names a few *things*, which are the model's classes, and the pupils
photograph them. The teacher's own *test photos* measure each model. A phone joins with the code from the projector,
gets a *seat* with a token of its own, and is shown under the name of an *animal*.

Later, some phones secretly become *saboteurs*: they swap their labels, and may *shout*, which scales up their update. A
round is *defended* if a robust strategy, the *defence*, replaces the average.

Each round of a lesson is a run with one round. Its visitors are the ready phones, and its base model is the result of
the round before. So phones can come and go, and the teacher can change the strategy between two rounds.

Open ``classroom.py`` first, which has the rules. ``rounds.py`` carries them out on the bus.
"""
