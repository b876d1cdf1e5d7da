"""Get photos for distillation, and run ``fedbus demo`` on them. ``make scenario`` starts this package.

Open ``__main__.py`` first. ``variables`` turns those of make into options, and ``needs`` installs what the job needs.
``own_photos`` chooses among a user's photos. Without any, ``photos`` makes examples: ``camera`` puts the emoji of
``pictures`` on a white page.
"""
