"""Convert the files passed to `fedbus data prepare`, called the source, into examples.

This takes two steps. `sources.py` detects what the source contains, and reads it. `conversion.py` turns the content
into examples. The other modules each handle one kind of source. They share these terms:

- A user is the owner of some examples, such as a patient or a clinic. Users train, and held-out examples evaluate.
- A part is a division that the source already has, such as train or test. An undivided source has the part `WHOLE`.
- A note is a sentence about a guess or about skipped data. Functions pass it to the callback `note`.
- A question (`QuestionError`) is raised where a guess would be unsafe. It names the option that settles the matter.
"""
