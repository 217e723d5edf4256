"""Comparisons of whole deployments with other servers, including the rates of the README."""
