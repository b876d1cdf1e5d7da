"""The process of ``fedbus site join``, which locks the folder and follows all runs. Open ``service.py`` first."""
