# Where nodes live: given subnets, or a VPC of their own in which they reach AWS by endpoints and nothing else. No NAT gateway, and
# what goes to the bucket costs nothing on its way.

data "aws_region" "here" {}

data "aws_partition" "here" {}

data "aws_availability_zones" "all" {
  count = var.network == null ? 1 : 0
  state = "available"

  filter {
    name   = "opt-in-status"
    values = ["opt-in-not-required"]
  }
}

data "aws_vpc" "given" {
  count = var.network == null ? 0 : 1
  id    = var.network.vpc_id
}

data "aws_subnet" "given" {
  count = var.network == null ? 0 : length(var.network.subnet_ids)
  id    = var.network.subnet_ids[count.index]
}

locals {
  region = data.aws_region.here.region
  own    = var.network == null
  zones  = local.own ? slice(data.aws_availability_zones.all[0].names, 0, min(3, length(data.aws_availability_zones.all[0].names))) : data.aws_subnet.given[*].availability_zone
  vpc = local.own ? {
    id   = aws_vpc.own[0].id
    cidr = var.vpc_cidr
    } : {
    id   = var.network.vpc_id
    cidr = data.aws_vpc.given[0].cidr_block
  }
  subnets = [
    for number, zone in local.zones : {
      zone = zone
      id   = local.own ? aws_subnet.own[number].id : var.network.subnet_ids[number]
      cidr = local.own ? cidrsubnet(var.vpc_cidr, 4, number) : data.aws_subnet.given[number].cidr_block
    }
  ]
}

resource "aws_vpc" "own" {
  count                = local.own ? 1 : 0
  cidr_block           = var.vpc_cidr
  enable_dns_hostnames = true
  tags                 = merge(var.tags, { Name = var.name })
}

resource "aws_subnet" "own" {
  count             = local.own ? length(local.zones) : 0
  vpc_id            = aws_vpc.own[0].id
  availability_zone = local.zones[count.index]
  cidr_block        = cidrsubnet(var.vpc_cidr, 4, count.index)
  tags              = merge(var.tags, { Name = "${var.name}-${local.zones[count.index]}" })
}

resource "aws_route_table" "own" {
  count  = local.own ? 1 : 0
  vpc_id = aws_vpc.own[0].id
  tags   = merge(var.tags, { Name = var.name })
}

resource "aws_route_table_association" "own" {
  count          = local.own ? length(local.zones) : 0
  route_table_id = aws_route_table.own[0].id
  subnet_id      = aws_subnet.own[count.index].id
}

resource "aws_vpc_endpoint" "s3" {
  count             = local.own || length(try(var.network.route_table_ids, [])) > 0 ? 1 : 0
  vpc_id            = local.vpc.id
  service_name      = "com.amazonaws.${local.region}.s3"
  vpc_endpoint_type = "Gateway"
  route_table_ids   = local.own ? aws_route_table.own[*].id : var.network.route_table_ids
  tags              = merge(var.tags, { Name = "${var.name}-s3" })
}

# For lifecycle hooks, for volumes and addresses, for certificates, and for sessions without SSH.
resource "aws_vpc_endpoint" "api" {
  for_each            = local.own ? toset(["autoscaling", "ec2", "ssm", "ssmmessages"]) : toset([])
  vpc_id              = local.vpc.id
  service_name        = "com.amazonaws.${local.region}.${each.key}"
  vpc_endpoint_type   = "Interface"
  private_dns_enabled = true
  subnet_ids          = aws_subnet.own[*].id
  security_group_ids  = aws_security_group.endpoints[*].id
  tags                = merge(var.tags, { Name = "${var.name}-${each.key}" })
  depends_on          = [aws_ec2_subnet_cidr_reservation.gateways]
}

resource "aws_security_group" "endpoints" {
  count       = local.own ? 1 : 0
  name_prefix = "${var.name}-endpoints-"
  description = "Esker ${var.name}: endpoints of AWS"
  vpc_id      = local.vpc.id
  tags        = merge(var.tags, { Name = "${var.name}-endpoints" })

  lifecycle {
    create_before_destroy = true
  }
}

resource "aws_vpc_security_group_ingress_rule" "endpoints" {
  count             = local.own ? 1 : 0
  security_group_id = aws_security_group.endpoints[0].id
  description       = "APIs, from the VPC"
  cidr_ipv4         = var.vpc_cidr
  ip_protocol       = "tcp"
  from_port         = 443
  to_port           = 443
}
