apiVersion: v2
name: esker
description: A message broker that keeps recent records on its own disks and all others in a bucket
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.28.0-0"
keywords: [kafka, messaging, streaming]
