apiVersion: v2
name: dstack-cluster-example
description: Two services and a stranger, each in a pod with a simulated guest agent. Not for production.
version: 0.1.0
# The agents are sidecars: init containers that keep running.
kubeVersion: ">=1.30.0-0"
