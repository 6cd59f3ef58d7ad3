locals {
  # All addresses: after an instance refresh or a scale-in, any of them can be the only ones in use.
  server = join(",", [for slot in local.slots : "${slot.address}:4433"])
  # Names of certificates, with the addresses by which clients reach their owner.
  certificates = merge(
    { admin = { role = "admin", san = "localhost" } },
    { for name, node in local.nodes : name => { role = node.role, san = aws_network_interface.node[name].private_ip } },
    { for slot in local.slots : slot.name => { role = "gateway", san = join(" --san ", concat([slot.address], aws_lb.bootstrap[*].dns_name)) } },
  )
}

output "esker_server" {
  description = "For clients, as ESKER_SERVER. ESKER_CA is the path of tls/ca.pem."
  value       = local.server
}

output "kafka_bootstrap_servers" {
  description = "For Kafka clients: the load balancer, or without it all gateway addresses, used or not."
  value       = local.has_balancer ? "${aws_lb.bootstrap[0].dns_name}:9092" : replace(local.server, ":4433", ":9092")
}

output "certificates" {
  description = "Commands that make the certificates in ./tls, or renew them, and give them to the nodes: terraform output -raw certificates | sh"
  value = templatefile("${path.module}/certificates.sh.tftpl", {
    name         = var.name
    region       = local.region
    parameters   = local.parameters
    certificates = local.certificates
  })
}

output "cluster_init" {
  description = "Gives birth to the cluster, once; to be run on the administrator's machine."
  value       = "esker cluster init --voters ${join(",", [for n, address in local.voters : "metadata-${n + 1}=${address}"])}"
}

output "administrator" {
  description = "Opens a shell on the administrator's machine."
  value       = var.administrator ? "aws ssm start-session --region ${local.region} --target ${aws_instance.administrator[0].id}" : null
}

output "bucket" {
  description = "Where history is."
  value       = "s3://${aws_s3_bucket.history.id}/esker?region=${local.region}"
}

output "vpc_id" {
  description = "For peering, and for clients inside."
  value       = local.vpc.id
}

output "security_group_ids" {
  description = "By role."
  value       = { for role, group in aws_security_group.node : role => group.id }
}
