"""Choose a site's learner, and train with a graph, class sums or own code. Open ``opening.py`` first."""
