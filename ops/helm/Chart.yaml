apiVersion: v2
name: matchengine
description: A fault-tolerant exchange on Raft, with its gateways and exporters
type: application
version: 0.12.0
appVersion: 0.12.0
kubeVersion: ">=1.30.0-0"
