"""Learn from the visitors of a website, who keep their examples and come at any time."""
