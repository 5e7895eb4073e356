apiVersion: v2
name: conclave
description: One replica of a Conclave cluster, and optionally a gateway
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.27.0-0"
