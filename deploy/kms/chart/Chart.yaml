apiVersion: v2
name: dstack-kms
description: Replicas of the dstack KMS in confidential pods
type: application
version: 0.9.0
appVersion: 0.9.0
# The image has no shell, so its preStop hook needs the sleep action.
kubeVersion: ">=1.30.0-0"
