# TLS, SCRAM authentication and ACLs on all client listeners. Create users with `esker user set` in the admin pod.
gateway:
  login: [scram-sha-512]
  kafkaTls: true
