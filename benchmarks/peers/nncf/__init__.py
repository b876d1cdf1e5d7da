"""NNCF, which quantises the models that ``benchmarks.scenario.native`` runs in OpenVINO for comparison."""
