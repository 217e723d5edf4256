"""Agents: the jobs of a room, and the heartbeats of agents and their workers."""
