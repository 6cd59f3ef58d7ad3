# Kafka clients outside Kubernetes: a load balancer for each gateway, with TLS and SCRAM. Use it together with secure.yaml.
gateway:
  outside:
    enabled: true
    host: gateway-{n}.example.com
    sourceRanges: [203.0.113.0/24]
