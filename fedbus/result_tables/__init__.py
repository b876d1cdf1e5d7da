"""Write tables of results as data frames, CSV, Markdown, LaTeX, HTML, or for a terminal."""
