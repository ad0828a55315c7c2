"""Small modules for all layers."""
