"""Tell a site's operator what the coordinator wants, and hold each run to what the operator has approved.

Open ``study_request.py`` first. A *request* asks the operator to send the summary or to join a run.
"""
