"""Open a store, and migrate it if an earlier version has written it. Other code knows only today's form.

``folder`` edits the files before the broker starts. ``streams`` does the rest through the running broker, which can be
a nats-server of one's own. Each writes its number last, and repeats all its steps after a kill.
"""
