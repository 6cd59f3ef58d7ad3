# One name for Kafka clients, which wait for a timeout at each unused gateway address. Unless it is a shared address, only
# bootstrap connections pass the load balancer, and clients produce and consume at the gateways' own addresses.

locals {
  has_balancer    = var.bootstrap_load_balancer || var.shared_address
  bootstrap_count = local.has_balancer ? 1 : 0
  bootstrap_ports = local.has_balancer ? { kafka = local.doors.kafka.port, health = local.http.gateway } : {}
}

resource "aws_lb" "bootstrap" {
  count                            = local.bootstrap_count
  name                             = "${var.name}-bootstrap"
  load_balancer_type               = "network"
  internal                         = true
  subnets                          = [for ids in { for subnet in local.subnets : subnet.zone => subnet.id... } : ids[0]]
  security_groups                  = aws_security_group.bootstrap[*].id
  enable_cross_zone_load_balancing = !var.shared_address
  dns_record_client_routing_policy = var.shared_address ? "availability_zone_affinity" : "any_availability_zone"
  tags                             = var.tags
  depends_on                       = [aws_ec2_subnet_cidr_reservation.gateways]
}

resource "aws_lb_target_group" "bootstrap" {
  count       = local.bootstrap_count
  name        = "${var.name}-bootstrap"
  vpc_id      = local.vpc.id
  target_type = "ip"
  protocol    = "TCP"
  port        = local.doors.kafka.port
  tags        = var.tags

  # For host ACLs. The PROXY protocol would also apply to the health check.
  preserve_client_ip = var.shared_address

  health_check {
    protocol            = "HTTP"
    port                = local.http.gateway
    path                = "/readyz"
    interval            = 10
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_target_group_attachment" "bootstrap" {
  count            = local.bootstrap_count * length(local.slots)
  target_group_arn = aws_lb_target_group.bootstrap[0].arn
  target_id        = local.slots[count.index].address
}

resource "aws_lb_listener" "bootstrap" {
  count             = local.bootstrap_count
  load_balancer_arn = aws_lb.bootstrap[0].arn
  protocol          = "TCP"
  port              = local.doors.kafka.port
  tags              = var.tags

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.bootstrap[0].arn
  }
}

resource "aws_security_group" "bootstrap" {
  count       = local.bootstrap_count
  name_prefix = "${var.name}-bootstrap-"
  description = "Esker ${var.name}: bootstrap load balancer"
  vpc_id      = local.vpc.id
  tags        = merge(var.tags, { Name = "${var.name}-bootstrap" })

  lifecycle {
    create_before_destroy = true
  }
}

resource "aws_vpc_security_group_ingress_rule" "bootstrap_clients" {
  for_each          = { for key, cidr in local.client_cidrs : key => cidr if local.has_balancer }
  security_group_id = aws_security_group.bootstrap[0].id
  description       = "Clients"
  cidr_ipv4         = each.value
  ip_protocol       = "tcp"
  from_port         = local.doors.kafka.port
  to_port           = local.doors.kafka.port
}

resource "aws_vpc_security_group_egress_rule" "bootstrap" {
  for_each                     = local.bootstrap_ports
  security_group_id            = aws_security_group.bootstrap[0].id
  referenced_security_group_id = aws_security_group.node["gateway"].id
  description                  = "Gateways"
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
}

resource "aws_vpc_security_group_ingress_rule" "from_bootstrap" {
  for_each                     = local.bootstrap_ports
  security_group_id            = aws_security_group.node["gateway"].id
  referenced_security_group_id = aws_security_group.bootstrap[0].id
  description                  = "Bootstrap load balancer"
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
}
