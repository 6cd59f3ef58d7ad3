# A role for each node, with rights on its own volume and certificates. AmazonSSMManagedInstanceCore is not among them: it lets an
# instance read all parameters of the account.

data "aws_caller_identity" "here" {}

locals {
  parameters    = "/esker/${var.name}"
  arn           = "arn:${data.aws_partition.here.partition}"
  of_account    = "${local.region}:${data.aws_caller_identity.here.account_id}"
  parameter_arn = "${local.arn}:ssm:${local.of_account}:parameter${local.parameters}"

  stores = ["metadata", "bookie"]
  all    = ["metadata", "bookie", "gateway", "administrator"]

  # What each machine may do, by its role.
  rights = { for name, machine in local.machines : name => [for right in [
    { of = local.stores, may = {
      Sid      = "ItsVolume"
      Effect   = "Allow"
      Action   = ["ec2:AttachVolume"]
      Resource = ["${local.arn}:ec2:${local.of_account}:volume/${coalesce(machine.volume, "none")}"]
    } },
    { of = local.stores, may = {
      Sid       = "ToItself"
      Effect    = "Allow"
      Action    = ["ec2:AttachVolume"]
      Resource  = ["${local.arn}:ec2:${local.of_account}:instance/*"]
      Condition = { StringEquals = { "ec2:ResourceTag/Name" = "${var.name}-${name}" } }
    } },
    { of = local.stores, may = {
      Sid       = "MarkItsVolume"
      Effect    = "Allow"
      Action    = ["ec2:CreateTags"]
      Resource  = ["${local.arn}:ec2:${local.of_account}:volume/${coalesce(machine.volume, "none")}"]
      Condition = { "ForAllValues:StringEquals" = { "aws:TagKeys" = ["esker:formatted"] } }
    } },
    # This action cannot be limited to a resource.
    { of = local.stores, may = {
      Sid      = "ReadVolumeTags"
      Effect   = "Allow"
      Action   = ["ec2:DescribeVolumes"]
      Resource = ["*"]
    } },
    { of = ["gateway"], may = {
      Sid      = "LifecycleHooks"
      Effect   = "Allow"
      Action   = ["autoscaling:CompleteLifecycleAction"]
      Resource = ["${local.arn}:autoscaling:${local.of_account}:autoScalingGroup:*:autoScalingGroupName/${local.gateway_group}"]
    } },
    { of = ["gateway"], may = {
      Sid       = "ItsAddress"
      Effect    = "Allow"
      Action    = ["ec2:AssignPrivateIpAddresses"]
      Resource  = ["${local.arn}:ec2:${local.of_account}:network-interface/*"]
      Condition = { StringEquals = { "ec2:ResourceTag/Name" = "${var.name}-${name}" } }
    } },
    # The administrator runs `esker recover` and `esker bucket check`, which also write.
    { of = ["gateway", "metadata", "administrator"], may = {
      Sid      = "History"
      Effect   = "Allow"
      Action   = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"]
      Resource = ["${aws_s3_bucket.history.arn}/esker/*"]
    } },
    # Without it S3 says "denied" of an object that is not there.
    { of = ["gateway", "metadata", "administrator"], may = {
      Sid      = "ListHistory"
      Effect   = "Allow"
      Action   = ["s3:ListBucket"]
      Resource = [aws_s3_bucket.history.arn]
    } },
    { of = ["administrator"], may = {
      Sid      = "FindNodes"
      Effect   = "Allow"
      Action   = ["ec2:DescribeInstances", "ssm:GetCommandInvocation"]
      Resource = ["*"]
    } },
    { of = ["administrator"], may = {
      Sid      = "RestartNodes"
      Effect   = "Allow"
      Action   = ["ssm:SendCommand"]
      Resource = ["${local.arn}:ssm:${local.region}::document/AWS-RunShellScript"]
    } },
    { of = ["administrator"], may = {
      Sid       = "OfThisCluster"
      Effect    = "Allow"
      Action    = ["ssm:SendCommand"]
      Resource  = ["${local.arn}:ec2:${local.of_account}:instance/*"]
      Condition = { StringEquals = { "ssm:resourceTag/esker" = var.name } }
    } },
    { of = local.all, may = {
      Sid    = "ItsCertificate"
      Effect = "Allow"
      Action = ["ssm:GetParameter"]
      Resource = [
        "${local.parameter_arn}/release",
        "${local.parameter_arn}/tls/ca.pem",
        "${local.parameter_arn}/tls/${machine.certificate}.pem",
        "${local.parameter_arn}/tls/${machine.certificate}.key",
      ]
    } },
    { of = local.all, may = {
      Sid      = "Package"
      Effect   = "Allow"
      Action   = ["s3:GetObject"]
      Resource = ["${aws_s3_bucket.history.arn}/packages/*"]
    } },
    { of = local.all, may = {
      Sid    = "SessionsWithoutSsh"
      Effect = "Allow"
      Action = [
        "ssm:UpdateInstanceInformation",
        "ssmmessages:CreateControlChannel", "ssmmessages:CreateDataChannel",
        "ssmmessages:OpenControlChannel", "ssmmessages:OpenDataChannel",
        "ec2messages:AcknowledgeMessage", "ec2messages:DeleteMessage", "ec2messages:FailMessage",
        "ec2messages:GetEndpoint", "ec2messages:GetMessages", "ec2messages:SendReply",
      ]
      Resource = ["*"]
    } },
  ] : right.may if contains(right.of, machine.role)] }
}

resource "aws_iam_role" "node" {
  for_each    = local.machines
  name_prefix = "${var.name}-${each.key}-"
  tags        = var.tags
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "sts:AssumeRole"
      Principal = { Service = "ec2.${data.aws_partition.here.dns_suffix}" }
    }]
  })
}

resource "aws_iam_role_policy" "node" {
  for_each = local.machines
  name     = "esker"
  role     = aws_iam_role.node[each.key].id
  policy   = jsonencode({ Version = "2012-10-17", Statement = local.rights[each.key] })
}

resource "aws_iam_instance_profile" "node" {
  for_each    = local.machines
  name_prefix = "${var.name}-${each.key}-"
  role        = aws_iam_role.node[each.key].name
  tags        = var.tags
}
