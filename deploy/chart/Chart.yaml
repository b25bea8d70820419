apiVersion: v2
name: tollgate
description: "An AI gateway: one endpoint for all models, with failover, metering and cluster-wide budgets"
type: application
version: 0.4.0
appVersion: "0.4.0"
# The preStop hook uses the kubelet's sleep action, because the image has no sleep command.
kubeVersion: ">=1.30.0-0"
