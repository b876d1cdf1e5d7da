"""Draw experiments for print. A *panel* is one subplot of a figure. Open ``figure.py`` first."""
