"""Write a trained model in formats that other programs read: ONNX, and Hugging Face's layout. This needs no torch."""
