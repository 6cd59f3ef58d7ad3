variable "name" {
  description = "Name of the cluster: in tags, in the bucket's name, and of the parameters /esker/NAME/... that hold its certificates."
  type        = string
  default     = "esker"

  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{0,18}[a-z0-9]$", var.name))
    error_message = "name: 2 to 20 lower-case letters, digits and hyphens, a letter first, no hyphen last."
  }
}

variable "package" {
  description = "The Debian package: `file` on this machine, which goes into the bucket, or `url` with `sha256`, which the nodes must be able to reach."
  type = object({
    file   = optional(string)
    url    = optional(string)
    sha256 = optional(string)
  })

  validation {
    condition     = (var.package.file == null) != (var.package.url == null)
    error_message = "package: give either file, or url with sha256."
  }
  validation {
    condition     = var.package.file == null ? true : fileexists(var.package.file)
    error_message = "package.file: there is no such file. deploy/package/build makes it."
  }
  validation {
    condition     = var.package.url == null ? true : startswith(var.package.url, "https://") && can(regex("^[0-9a-f]{64}$", var.package.sha256))
    error_message = "package.url: begins with https://, and sha256 has 64 hexadecimal digits in lower case."
  }
}

variable "architecture" {
  description = "Of package and instances: amd64 or arm64."
  type        = string
  default     = "amd64"

  validation {
    condition     = contains(["amd64", "arm64"], var.architecture)
    error_message = "architecture: amd64 or arm64."
  }
}

variable "network" {
  description = "Private subnets to use, each in a zone of its own, from which the APIs of EC2, EC2 Auto Scaling and SSM can be reached. Null: a new VPC without a way to the internet."
  type = object({
    vpc_id          = string
    subnet_ids      = list(string)
    route_table_ids = optional(list(string), []) # gets the endpoint for S3; empty where the VPC has one
  })
  default = null

  validation {
    condition     = var.network == null ? true : length(var.network.subnet_ids) > 0
    error_message = "network.subnet_ids: name at least one subnet, better three."
  }
}

variable "vpc_cidr" {
  description = "Addresses of the new VPC, where `network` is null."
  type        = string
  default     = "10.42.0.0/16"

  validation {
    condition     = can(cidrhost(var.vpc_cidr, 0)) && try(tonumber(split("/", var.vpc_cidr)[1]) <= 22, false)
    error_message = "vpc_cidr: a network such as 10.42.0.0/16, of /22 or larger."
  }
}

variable "client_cidrs" {
  description = "From where clients reach the gateways: UDP 4433 and TCP 9092. Empty: from the VPC."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for cidr in var.client_cidrs : can(cidrhost(cidr, 0))])
    error_message = "client_cidrs: networks such as 10.0.0.0/8."
  }
}

variable "monitoring_cidrs" {
  description = "From where Prometheus reads /metrics: TCP 8081 to 8083. Empty: from nowhere."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for cidr in var.monitoring_cidrs : can(cidrhost(cidr, 0))])
    error_message = "monitoring_cidrs: networks such as 10.0.0.0/8."
  }
}

variable "metadata" {
  description = "The metadata quorum: how many nodes, their type, and GiB of each one's volume."
  type = object({
    nodes         = optional(number, 3)
    instance_type = optional(string)
    volume_gib    = optional(number, 20)
  })
  default = {}

  validation {
    condition     = contains([1, 3, 5], var.metadata.nodes)
    error_message = "metadata.nodes: 1, 3 or 5. 3 go on without any one."
  }
  validation {
    condition     = var.metadata.volume_gib >= 10
    error_message = "metadata.volume_gib: at least 10."
  }
}

variable "bookies" {
  description = "Storage nodes: how many, their type, and each one's gp3 volume."
  type = object({
    nodes         = optional(number, 3)
    instance_type = optional(string)
    volume_gib    = optional(number, 200)
    iops          = optional(number, 3000)
    throughput    = optional(number, 250) # MiB/s
  })
  default = {}

  validation {
    condition     = var.bookies.nodes >= 3
    error_message = "bookies.nodes: 3 or more. Each record has three copies."
  }
  validation {
    condition     = var.bookies.volume_gib >= 20 && var.bookies.iops >= 3000 && var.bookies.throughput >= 125 && var.bookies.throughput <= var.bookies.iops / 4
    error_message = "bookies: volume_gib is at least 20, iops at least 3000, throughput at least 125 and at most a quarter of iops."
  }
}

variable "gateways" {
  description = "Brokers: between `min` and `max` of them run, so that they use `cpu_percent` of their processors. `cache_gib` is the SSD cache of each, on its root volume; 0 turns it off."
  type = object({
    min           = optional(number, 3)
    max           = optional(number, 6)
    cpu_percent   = optional(number, 50)
    cache_gib     = optional(number, 32)
    instance_type = optional(string)
  })
  default = {}

  validation {
    condition     = var.gateways.min >= 1 && var.gateways.min <= var.gateways.max && var.gateways.max <= 16
    error_message = "gateways: min is at least 1 and at most max, max at most 16."
  }
  validation {
    condition     = var.gateways.cpu_percent >= 10 && var.gateways.cpu_percent <= 90
    error_message = "gateways.cpu_percent: 10 to 90."
  }
  validation {
    condition     = var.gateways.cache_gib >= 0 && floor(var.gateways.cache_gib) == var.gateways.cache_gib
    error_message = "gateways.cache_gib: a whole number, 0 or more."
  }
}

variable "login" {
  description = "SASL mechanisms of the Kafka and native listeners, such as [\"scram-sha-512\"]. They also turn ACLs on. Empty: any client that can connect has full access."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for mechanism in var.login : contains(["scram-sha-256", "scram-sha-512", "oauthbearer"], lower(mechanism))])
    error_message = "login: scram-sha-256, scram-sha-512 or oauthbearer."
  }
  validation {
    condition     = var.kafka_tls || !contains([for mechanism in var.login : lower(mechanism)], "oauthbearer")
    error_message = "login: oauthbearer requires kafka_tls = true."
  }
}

variable "kafka_tls" {
  description = "TLS on the Kafka listener, with the gateway's certificate. The native listener always uses TLS."
  type        = bool
  default     = false
}

variable "bootstrap_load_balancer" {
  description = "An internal Network Load Balancer as the Kafka bootstrap address. Recommended: without it, Kafka clients wait at unused gateway addresses. After turning it on, renew the certificates."
  type        = bool
  default     = false
}

variable "shared_address" {
  description = "All Kafka traffic passes the load balancer, which prefers the client's zone and is billed per GB. Requires cluster version 13. In a running cluster, turn on bootstrap_load_balancer first."
  type        = bool
  default     = false
}

variable "administrator" {
  description = "A small instance inside, from which `esker` reaches all nodes, for those without another way into the VPC. One comes to it by SSM."
  type        = bool
  default     = true
}

variable "settings" {
  description = "Settings of nodes beside the module's own, by variable: { ESKER_GATEWAY__TAIL_CACHE = \"2GiB\" }. Write a list with single quotes: \"['a', 'b']\". Settings take effect when nodes restart."
  type        = map(string)
  default     = {}

  validation {
    condition     = alltrue([for name, value in var.settings : can(regex("^ESKER_[A-Z0-9_]+$", name)) && !can(regex("[\n\"\\\\]", value))])
    error_message = "settings: names begin with ESKER_ (ESKER_BOOKIE__DISK__RESERVE), values have neither quotes, backslashes nor line breaks."
  }
}

variable "bucket" {
  description = "Name of the bucket. Null: a new name that begins with the cluster's."
  type        = string
  default     = null
}

variable "final_snapshots" {
  description = "Take a snapshot of a volume before it is deleted."
  type        = bool
  default     = true
}

variable "tags" {
  description = "Tags of all that the module creates."
  type        = map(string)
  default     = {}
}
