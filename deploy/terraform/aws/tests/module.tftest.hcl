# What the module would create, without a cloud: the provider's own schema, and answers made up here. `terraform test` runs it.

mock_provider "aws" {
  source = "./tests/mocks"
}

variables {
  package = { url = "https://example.com/esker.deb", sha256 = "0000000000000000000000000000000000000000000000000000000000000000" }
}

run "defaults" {
  command = apply

  assert {
    condition     = length(aws_autoscaling_group.node) == 6 && alltrue([for group in aws_autoscaling_group.node : group.min_size == 1 && group.max_size == 1])
    error_message = "three metadata nodes and three bookies, each in a group of its own"
  }
  assert {
    condition     = length(toset([for name in ["bookie-1", "bookie-2", "bookie-3"] : aws_ebs_volume.node[name].availability_zone])) == 3
    error_message = "bookies are in three zones"
  }
  assert {
    condition     = alltrue([for name, group in aws_autoscaling_group.node : one(group.availability_zones) == aws_ebs_volume.node[name].availability_zone])
    error_message = "an instance starts where its volume is"
  }
  assert {
    condition     = alltrue([for volume in aws_ebs_volume.node : volume.encrypted])
    error_message = "volumes are encrypted"
  }
  assert {
    condition     = alltrue([for template in aws_launch_template.machine : template.metadata_options[0].http_tokens == "required"])
    error_message = "IMDSv2 only"
  }
  assert {
    condition     = alltrue([for name in ["gateway", "administrator"] : aws_launch_template.machine[name].network_interfaces[0].associate_public_ip_address == "false"])
    error_message = "no public addresses"
  }
  assert {
    condition     = startswith(output.esker_server, "10.42.0.16:4433,10.42.16.16:4433,10.42.32.16:4433,") && length(split(",", output.esker_server)) == 9
    error_message = "all gateway addresses, the first of each zone first: ${output.esker_server}"
  }
  assert {
    condition     = length(local.slots) == 9
    error_message = "six gateways find addresses with one of three zones down"
  }
  assert {
    condition     = alltrue([for rule in aws_vpc_security_group_ingress_rule.clients : rule.cidr_ipv4 == "10.42.0.0/16"])
    error_message = "clients are in the VPC"
  }
  assert {
    condition     = alltrue([for policy in aws_iam_role_policy.node : !strcontains(policy.policy, "\"s3:*\"") && !strcontains(policy.policy, "parameter/*")])
    error_message = "no node may do everything with the bucket, nor read all parameters"
  }
  assert {
    condition     = !strcontains(aws_iam_role_policy.node["bookie-1"].policy, "/esker/*") && strcontains(aws_iam_role_policy.node["gateway"].policy, "/esker/*")
    error_message = "bookies have nothing to do with history"
  }
  assert {
    condition     = strcontains(local.user_data["gateway"], "kafka.login = []") && !strcontains(local.user_data["gateway"], "kafka.cert")
    error_message = "authentication and Kafka TLS are off unless they are requested"
  }
  assert {
    condition     = contains(keys(aws_vpc_security_group_ingress_rule.clients), "quic-from-10.42.0.0/16")
    error_message = "client rules keep their addresses in the state"
  }
}

run "client_cidrs_do_not_lock_out_the_administrator" {
  command = apply

  variables {
    client_cidrs = ["192.168.0.0/16"]
    gateways     = { max = 16 }
    login        = ["scram-sha-256", "scram-sha-512"]
    kafka_tls    = true
  }

  assert {
    condition     = toset([for rule in aws_vpc_security_group_ingress_rule.administrator : "${rule.ip_protocol}/${rule.from_port}"]) == toset(["udp/4433", "tcp/9092"])
    error_message = "the administrator's instance reaches both client listeners"
  }
}

run "in_a_vpc_of_the_same_apply" {
  command = plan

  module {
    source = "./tests/same-apply"
  }
}

run "in_a_vpc_that_is_there" {
  command = apply

  variables {
    network       = { vpc_id = "vpc-1", subnet_ids = ["subnet-1"] }
    administrator = false
    metadata      = { nodes = 1 }
    client_cidrs  = ["10.0.0.0/8", "192.168.0.0/16"]
  }

  assert {
    condition     = length(aws_vpc.own) + length(aws_vpc_endpoint.api) + length(aws_vpc_endpoint.s3) + length(aws_instance.administrator) == 0
    error_message = "nothing is made that is there"
  }
  assert {
    condition     = length(local.slots) == 6 && output.administrator == null
    error_message = "one zone has an address for each gateway"
  }
  assert {
    condition     = length(aws_vpc_security_group_ingress_rule.clients) == 4
    error_message = "each door is open for both networks"
  }
}

run "one_bootstrap_name" {
  command = apply

  variables {
    bootstrap_load_balancer = true
    login                   = ["SCRAM-SHA-512"]
  }

  assert {
    condition     = output.kafka_bootstrap_servers == "bootstrap.example.com:9092"
    error_message = "Kafka clients get no unused address"
  }
  assert {
    condition     = toset(aws_lb_target_group_attachment.bootstrap[*].target_id) == toset(local.slots[*].address)
    error_message = "every gateway address is a target"
  }
  assert {
    condition     = length(regexall("--role gateway .* --san bootstrap.example.com", output.certificates)) == length(local.slots)
    error_message = "every gateway certificate has the bootstrap name"
  }
}

run "shared_address" {
  command = apply

  variables {
    shared_address = true
  }

  assert {
    condition     = output.kafka_bootstrap_servers == "bootstrap.example.com:9092" && strcontains(local.user_data["gateway"], "kafka.advertised = \"bootstrap.example.com:9092\"")
    error_message = "clients and gateways use one name"
  }
  assert {
    condition     = !aws_lb.bootstrap[0].enable_cross_zone_load_balancing && aws_lb.bootstrap[0].dns_record_client_routing_policy == "availability_zone_affinity"
    error_message = "connections stay in the client's zone"
  }
}

run "mistakes_are_named" {
  command = plan

  variables {
    name         = "Prod_1"
    package      = {}
    architecture = "x86_64"
    vpc_cidr     = "10.0.0.0/24"
    client_cidrs = ["everybody"]
    metadata     = { nodes = 2 }
    bookies      = { nodes = 2 }
    gateways     = { min = 4, max = 3 }
    login        = ["oauthbearer"]
    settings     = { TAIL_CACHE = "2GiB" }
  }

  expect_failures = [
    var.name, var.package, var.architecture, var.vpc_cidr, var.client_cidrs, var.metadata, var.bookies, var.gateways, var.settings,
    var.login,
  ]
}

run "the_example" {
  command = plan

  variables {
    package = "examples/small/main.tf"
  }

  module {
    source = "./examples/small"
  }
}
