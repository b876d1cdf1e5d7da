"""Get photos for distillation, and run ``fedbus demo`` on them. ``make scenario`` starts this package.

It takes a sample of the user's *own* photos. Without any, it makes *example* photos, of emoji on a white page. The
demo's parser and its first step check make's variables before anything large is installed.

Open ``__main__.py`` first.
"""
