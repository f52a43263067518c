apiVersion: v2
name: starcite
description: A session event log for AI applications
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.28.0-0"
