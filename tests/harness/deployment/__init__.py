"""Deployments from deploy/ and the manual: systemd, containers, Compose and the Helm chart."""
