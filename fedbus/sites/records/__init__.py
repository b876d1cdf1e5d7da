"""What a site keeps in its folder, so that a restart forgets no decision, protection or payment.

Open ``study_book.py`` first. The *book* stores the requests to the site and its operator's decisions. With Gaussian
noise, the *cost* of a release is 1 / (noise multiplier)². Unlike values of ε, costs add up.
"""
