apiVersion: v2
name: tandem
description: A softswitch cluster with one site per zone. Every node uses host networking.
type: application
version: 1.1.0
appVersion: 1.1.0
kubeVersion: ">=1.27.0-0"
