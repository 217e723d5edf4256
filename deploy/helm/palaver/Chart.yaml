apiVersion: v2
name: palaver
description: A cluster of Palaver nodes, which do the signaling for WebRTC
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.27.0-0"
