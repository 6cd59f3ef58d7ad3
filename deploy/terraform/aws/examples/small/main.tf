# Three zones, three copies of each record, and nothing that the internet reaches: terraform apply -var package=esker_VERSION_amd64.deb

provider "aws" {
  region = "eu-central-1"
}

module "esker" {
  source  = "../.."
  name    = "prod"
  package = { file = var.package }

  # TLS, SCRAM authentication and ACLs for all clients.
  login     = ["scram-sha-512"]
  kafka_tls = true

  # One bootstrap address for Kafka clients.
  bootstrap_load_balancer = true
}

variable "package" {
  type = string
}

output "certificates" {
  value = module.esker.certificates
}

output "administrator" {
  value = module.esker.administrator
}

output "cluster_init" {
  value = module.esker.cluster_init
}

output "esker_server" {
  value = module.esker.esker_server
}

output "kafka_bootstrap_servers" {
  value = module.esker.kafka_bootstrap_servers
}

output "bucket" {
  value = module.esker.bucket
}
