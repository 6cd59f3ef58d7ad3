# What runs. Each metadata node and each bookie is a group of one: a new instance takes the place of a lost one, with the same volume
# and the same network interface. Gateways keep nothing; those of the group share the addresses that are set aside for them.

locals {
  nodes = merge(
    { for n in range(var.metadata.nodes) : "metadata-${n + 1}" => { role = "metadata", subnet = local.subnets[n % length(local.subnets)] } },
    { for n in range(var.bookies.nodes) : "bookie-${n + 1}" => { role = "bookie", subnet = local.subnets[n % length(local.subnets)] } },
  )
  voters = [for n in range(var.metadata.nodes) : "${aws_network_interface.node["metadata-${n + 1}"].private_ip}:4441"]

  # Enough addresses for all gateways with one zone down. gateway-1 is in the first zone, gateway-2 in the second, and so on.
  slots_per_zone = ceil(var.gateways.max / max(1, length(local.subnets) - 1))
  slots = [
    for n in range(local.slots_per_zone * length(local.subnets)) : {
      name    = "gateway-${n + 1}"
      zone    = local.subnets[n % length(local.subnets)].zone
      address = cidrhost(local.set_aside[n % length(local.subnets)], floor(n / length(local.subnets)))
    }
  ]
  set_aside = [for subnet in local.subnets : cidrsubnet(subnet.cidr, 28 - tonumber(split("/", subnet.cidr)[1]), 1)]

  gateway_group = "${var.name}-gateway"

  machines = merge(
    { for name, node in local.nodes : name => { role = node.role, certificate = name, volume = aws_ebs_volume.node[name].id } },
    { gateway = { role = "gateway", certificate = "gateway-*", volume = null } },
    var.administrator ? { administrator = { role = "administrator", certificate = "admin", volume = null } } : {},
  )
  arm = var.architecture == "arm64"
  types = {
    metadata      = coalesce(var.metadata.instance_type, local.arm ? "t4g.small" : "t3.small")
    bookie        = coalesce(var.bookies.instance_type, local.arm ? "m7g.large" : "m7i.large")
    gateway       = coalesce(var.gateways.instance_type, local.arm ? "m7g.large" : "m7i.large")
    administrator = local.arm ? "t4g.micro" : "t3.micro"
  }
  user_data = { for name, machine in local.machines : name => templatefile("${path.module}/user-data.yaml.tftpl", {
    program = base64gzip(file("${path.module}/esker-node"))
    role    = machine.role
    machine = jsonencode({
      role        = machine.role
      certificate = machine.certificate
      volume      = machine.volume
      parameters  = local.parameters
      dns_suffix  = data.aws_partition.here.dns_suffix
      group       = local.gateway_group
      slots       = machine.role == "gateway" ? local.slots : []
    })
    node_name = name
    address   = try(aws_network_interface.node[name].private_ip, null)
    zone      = try(local.nodes[name].subnet.zone, null)
    voters    = jsonencode(local.voters)
    objects   = "s3://${aws_s3_bucket.history.id}/esker?region=${local.region}"
    server    = local.server
    login     = jsonencode(var.login)
    kafka_tls = var.kafka_tls
    shared    = var.shared_address && machine.role == "gateway" ? "${aws_lb.bootstrap[0].dns_name}:9092" : ""
    cache_gib = var.gateways.cache_gib
  }) }
}

resource "aws_ebs_volume" "node" {
  for_each          = local.nodes
  availability_zone = each.value.subnet.zone
  type              = "gp3"
  encrypted         = true
  size              = each.value.role == "bookie" ? var.bookies.volume_gib : var.metadata.volume_gib
  iops              = each.value.role == "bookie" ? var.bookies.iops : 3000
  throughput        = each.value.role == "bookie" ? var.bookies.throughput : 125
  final_snapshot    = var.final_snapshots
  tags              = merge(var.tags, { Name = "${var.name}-${each.key}", esker = var.name })

  # esker-node sets this tag, and never formats a volume that has it.
  lifecycle {
    ignore_changes = [tags["esker:formatted"], tags_all["esker:formatted"]]
  }
}

resource "aws_network_interface" "node" {
  for_each        = local.nodes
  subnet_id       = each.value.subnet.id
  security_groups = [aws_security_group.node[each.value.role].id]
  description     = "Esker ${var.name}: ${each.key}"
  tags            = merge(var.tags, { Name = "${var.name}-${each.key}", esker = var.name })
  depends_on      = [aws_ec2_subnet_cidr_reservation.gateways]
}

# AWS gives these addresses to nobody else, once they are set aside.
resource "aws_ec2_subnet_cidr_reservation" "gateways" {
  count            = length(local.subnets)
  subnet_id        = local.subnets[count.index].id
  cidr_block       = local.set_aside[count.index]
  reservation_type = "explicit"
  description      = "Esker ${var.name}: gateways"
}

resource "aws_launch_template" "machine" {
  for_each      = local.machines
  name_prefix   = "${var.name}-${each.key}-"
  instance_type = local.types[each.value.role]
  # The newest image at each start.
  image_id               = "resolve:ssm:/aws/service/canonical/ubuntu/server/24.04/stable/current/${var.architecture}/hvm/ebs-gp3/ami-id"
  update_default_version = true
  user_data              = base64encode(local.user_data[each.key])
  tags                   = var.tags

  iam_instance_profile {
    arn = aws_iam_instance_profile.node[each.key].arn
  }

  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  network_interfaces {
    device_index                = 0
    network_interface_id        = try(aws_network_interface.node[each.key].id, null)
    subnet_id                   = each.key == "administrator" ? local.subnets[0].id : null
    security_groups             = contains(keys(local.nodes), each.key) ? null : [aws_security_group.node[each.value.role].id]
    associate_public_ip_address = contains(keys(local.nodes), each.key) ? null : "false"
    delete_on_termination       = contains(keys(local.nodes), each.key) ? "false" : "true"
  }

  block_device_mappings {
    device_name = "/dev/sda1"

    ebs {
      volume_type           = "gp3"
      volume_size           = 16 + (each.key == "gateway" ? var.gateways.cache_gib : 0)
      encrypted             = "true"
      delete_on_termination = "true"
    }
  }

  dynamic "tag_specifications" {
    for_each = contains(keys(local.nodes), each.key) ? ["instance", "volume"] : ["instance", "volume", "network-interface"]

    content {
      resource_type = tag_specifications.value
      tags          = merge(var.tags, { Name = "${var.name}-${each.key}", esker = var.name })
    }
  }

  lifecycle {
    precondition {
      condition     = length(local.user_data[each.key]) <= 16384
      error_message = "User data of ${each.key} are longer than the 16 KiB that EC2 takes."
    }
  }
}

resource "aws_autoscaling_group" "node" {
  for_each           = local.nodes
  name               = "${var.name}-${each.key}"
  availability_zones = [each.value.subnet.zone] # the interface has the subnet
  min_size           = 1
  max_size           = 1

  launch_template {
    id      = aws_launch_template.machine[each.key].id
    version = aws_launch_template.machine[each.key].latest_version
  }

  # The old instance goes first: it has the interface and the volume.
  instance_maintenance_policy {
    min_healthy_percentage = 0
    max_healthy_percentage = 100
  }

  # Nodes wait for their certificates, which come later.
  wait_for_capacity_timeout = "0"
  depends_on                = [aws_iam_role_policy.node, aws_vpc_endpoint.api, aws_vpc_endpoint.s3]
}

resource "aws_autoscaling_group" "gateways" {
  name                      = local.gateway_group
  vpc_zone_identifier       = local.subnets[*].id
  min_size                  = var.gateways.min
  max_size                  = var.gateways.max
  default_instance_warmup   = 180
  wait_for_capacity_timeout = "0"
  depends_on                = [aws_iam_role_policy.node, aws_vpc_endpoint.api, aws_vpc_endpoint.s3]

  launch_template {
    id      = aws_launch_template.machine["gateway"].id
    version = aws_launch_template.machine["gateway"].latest_version
  }

  # Gateways keep nothing, so new user data or another type may replace them, one after the other.
  instance_refresh {
    strategy = "Rolling"

    preferences {
      min_healthy_percentage = 66
    }
  }

  # The instance sees that it is to go, and stops its gateway by SIGTERM: partitions are handed over, which takes a minute at most.
  initial_lifecycle_hook {
    name                 = "hand-over"
    lifecycle_transition = "autoscaling:EC2_INSTANCE_TERMINATING"
    heartbeat_timeout    = 90
    default_result       = "CONTINUE"
  }
}

# A new gateway is in service, and an instance refresh moves on, only when the gateway is ready. The timeout continues instead of
# abandoning the instance: before `esker cluster init`, and while the metadata quorum is down, no gateway can become ready.
resource "aws_autoscaling_lifecycle_hook" "gateway_ready" {
  name                   = "ready"
  autoscaling_group_name = aws_autoscaling_group.gateways.name
  lifecycle_transition   = "autoscaling:EC2_INSTANCE_LAUNCHING"
  heartbeat_timeout      = 900
  default_result         = "CONTINUE"
}

resource "aws_autoscaling_policy" "gateways" {
  name                   = "processors"
  autoscaling_group_name = aws_autoscaling_group.gateways.name
  policy_type            = "TargetTrackingScaling"

  target_tracking_configuration {
    target_value = var.gateways.cpu_percent

    predefined_metric_specification {
      predefined_metric_type = "ASGAverageCPUUtilization"
    }
  }
}

resource "aws_instance" "administrator" {
  count      = var.administrator ? 1 : 0
  tags       = merge(var.tags, { Name = "${var.name}-administrator", esker = var.name })
  depends_on = [aws_iam_role_policy.node, aws_vpc_endpoint.api, aws_vpc_endpoint.s3]

  launch_template {
    id      = aws_launch_template.machine["administrator"].id
    version = aws_launch_template.machine["administrator"].latest_version
  }

  lifecycle {
    replace_triggered_by = [aws_launch_template.machine["administrator"].latest_version]
  }
}
