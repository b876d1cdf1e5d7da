"""Get photos for distillation, and run ``fedbus demo`` on them. ``make scenario`` starts this package.

Open ``__main__.py`` first. ``own_photos`` chooses among a user's photos. Without any, ``photos`` makes examples:
``camera`` puts the emoji of ``pictures`` on a white page.
"""
