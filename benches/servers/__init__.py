"""Comparisons of whole deployments with other servers, including the figures of the README."""
