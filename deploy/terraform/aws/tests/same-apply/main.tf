# The module in a VPC whose IDs and CIDRs are unknown at plan time.

variable "package" {
  type = any
}

resource "aws_vpc" "new" {
  cidr_block = "172.31.0.0/16"
}

resource "aws_subnet" "new" {
  count      = 3
  vpc_id     = aws_vpc.new.id
  cidr_block = cidrsubnet(aws_vpc.new.cidr_block, 4, count.index)
}

module "esker" {
  source  = "../.."
  package = var.package
  network = { vpc_id = aws_vpc.new.id, subnet_ids = aws_subnet.new[*].id }
}
