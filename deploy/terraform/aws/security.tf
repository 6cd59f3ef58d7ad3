# Who may speak to whom: a security group for each role, and a rule for each port and caller.

locals {
  roles = concat(["metadata", "bookie", "gateway"], var.administrator ? ["administrator"] : [])

  # Ports between nodes, with mutual TLS. All roles dial all others.
  internal = { metadata = 4441, bookie = 4451, gateway = 4434 }
  # /healthz, /readyz and /metrics, plain HTTP.
  http = { metadata = 8081, bookie = 8082, gateway = 8083 }

  inside = merge([
    for role, port in local.internal : {
      for caller in local.roles : "${role}-from-${caller}" => { role = role, port = port, caller = caller }
    }
  ]...)

  doors = { quic = { protocol = "udp", port = 4433 }, kafka = { protocol = "tcp", port = 9092 } }
  # Keys must be known at plan time. The CIDR of a VPC that is created in the same apply is not.
  client_cidrs = length(var.client_cidrs) > 0 ? { for cidr in var.client_cidrs : cidr => cidr } : { (local.own ? var.vpc_cidr : "vpc") = local.vpc.cidr }
  clients = merge([
    for door, at in local.doors : {
      for key, cidr in local.client_cidrs : "${door}-from-${key}" => merge(at, { cidr = cidr })
    }
  ]...)
  monitoring = merge([
    for role, port in local.http : {
      for cidr in var.monitoring_cidrs : "${role}-from-${cidr}" => { role = role, port = port, cidr = cidr }
    }
  ]...)
}

resource "aws_security_group" "node" {
  for_each    = toset(local.roles)
  name_prefix = "${var.name}-${each.key}-"
  description = "Esker ${var.name}: ${each.key}"
  vpc_id      = local.vpc.id
  tags        = merge(var.tags, { Name = "${var.name}-${each.key}" })

  lifecycle {
    create_before_destroy = true
  }
}

resource "aws_vpc_security_group_ingress_rule" "inside" {
  for_each                     = local.inside
  security_group_id            = aws_security_group.node[each.value.role].id
  referenced_security_group_id = aws_security_group.node[each.value.caller].id
  description                  = "Nodes"
  ip_protocol                  = "tcp"
  from_port                    = each.value.port
  to_port                      = each.value.port
}

resource "aws_vpc_security_group_ingress_rule" "clients" {
  for_each          = local.clients
  security_group_id = aws_security_group.node["gateway"].id
  description       = "Clients"
  cidr_ipv4         = each.value.cidr
  ip_protocol       = each.value.protocol
  from_port         = each.value.port
  to_port           = each.value.port
}

resource "aws_vpc_security_group_ingress_rule" "administrator" {
  for_each                     = { for name, listener in local.doors : name => listener if var.administrator }
  security_group_id            = aws_security_group.node["gateway"].id
  referenced_security_group_id = aws_security_group.node["administrator"].id
  description                  = "Administrator"
  ip_protocol                  = each.value.protocol
  from_port                    = each.value.port
  to_port                      = each.value.port
}

resource "aws_vpc_security_group_ingress_rule" "monitoring" {
  for_each          = local.monitoring
  security_group_id = aws_security_group.node[each.value.role].id
  description       = "Prometheus"
  cidr_ipv4         = each.value.cidr
  ip_protocol       = "tcp"
  from_port         = each.value.port
  to_port           = each.value.port
}

resource "aws_vpc_security_group_egress_rule" "inside" {
  for_each          = toset(local.roles)
  security_group_id = aws_security_group.node[each.key].id
  description       = "Nodes"
  cidr_ipv4         = local.vpc.cidr
  ip_protocol       = "-1"
}

resource "aws_vpc_security_group_egress_rule" "https" {
  for_each          = toset(local.roles)
  security_group_id = aws_security_group.node[each.key].id
  description       = "The bucket and the APIs of AWS"
  cidr_ipv4         = "0.0.0.0/0"
  ip_protocol       = "tcp"
  from_port         = 443
  to_port           = 443
}
