"""Adapter (door) for LiveKit's protocols, through which applications with LiveKit's SDKs join and manage rooms."""
