# Esker's nodes by `node.http` of their settings. Rules and dashboards know them by jobs that begin with `esker`, and keep
# clusters apart by `cluster`.
- labels: {job: esker-metadata, cluster: main}
  targets: ["10.0.0.1:8081", "10.0.0.2:8081", "10.0.0.3:8081"]
- labels: {job: esker-bookie, cluster: main}
  targets: ["10.0.0.1:8082", "10.0.0.2:8082", "10.0.0.3:8082"]
- labels: {job: esker-gateway, cluster: main}
  targets: ["10.0.0.1:8083", "10.0.0.2:8083", "10.0.0.3:8083"]
# With `esker mirror run --http`:
# - labels: {job: esker-mirror, cluster: main}
#   targets: ["10.0.0.4:8084"]
