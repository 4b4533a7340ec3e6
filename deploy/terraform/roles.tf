locals {
  # The service that may assume each role.
  role_services = {
    cluster = "eks"
    machine = "ec2"
    volumes = "pods.eks"
    logs    = "pods.eks"
    backup  = "pods.eks"
  }
  # The role that gets each AWS managed policy.
  policy_roles = {
    "AmazonEKSClusterPolicy"                = "cluster"
    "AmazonEKSWorkerNodePolicy"             = "machine"
    "AmazonEKS_CNI_Policy"                  = "machine"
    "AmazonEC2ContainerRegistryReadOnly"    = "machine"
    "service-role/AmazonEBSCSIDriverPolicy" = "volumes"
    "CloudWatchAgentServerPolicy"           = "logs"
  }
}

resource "aws_iam_role" "role" {
  for_each    = local.role_services
  name_prefix = "${var.name}-${each.key}-"
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = ["sts:AssumeRole", "sts:TagSession"]
      Principal = { Service = "${each.value}.amazonaws.com" }
    }]
  })
}

resource "aws_iam_role_policy_attachment" "managed" {
  for_each   = local.policy_roles
  role       = aws_iam_role.role[each.value].name
  policy_arn = "arn:aws:iam::aws:policy/${each.key}"
}
