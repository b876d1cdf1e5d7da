"""Give a whole lesson in Chromium, with a page for the teacher and one for each phone."""
