resource "aws_eks_cluster" "main" {
  name                      = var.name
  version                   = var.kubernetes_version
  role_arn                  = aws_iam_role.role["cluster"].arn
  enabled_cluster_log_types = ["api", "audit", "authenticator"]
  access_config {
    authentication_mode                         = "API"
    bootstrap_cluster_creator_admin_permissions = true
  }
  vpc_config {
    subnet_ids              = aws_subnet.private[*].id
    endpoint_private_access = true
    endpoint_public_access  = length(var.admin_cidrs) > 0
    public_access_cidrs     = length(var.admin_cidrs) > 0 ? var.admin_cidrs : null
  }
  depends_on = [aws_iam_role_policy_attachment.managed, aws_cloudwatch_log_group.control_plane]
}

# One group per zone: an EBS volume needs a replacement machine in its own zone.
resource "aws_eks_node_group" "zone" {
  count           = length(local.zones)
  cluster_name    = aws_eks_cluster.main.name
  version         = aws_eks_cluster.main.version
  node_group_name = local.zones[count.index]
  node_role_arn   = aws_iam_role.role["machine"].arn
  subnet_ids      = [aws_subnet.private[count.index].id]
  ami_type        = "AL2023_x86_64_STANDARD"
  instance_types  = [var.instance_type]
  scaling_config {
    min_size     = var.machines_per_zone
    desired_size = var.machines_per_zone
    max_size     = var.machines_per_zone + 1
  }
  depends_on = [aws_route_table_association.private, aws_eks_addon.network]
}

# A failed check only warns, so a cluster with small machines can still be planned and applied. It judges by the name,
# which needs no request to AWS: in every family, the sizes below xlarge have at most 2 vCPUs.
check "machine_size" {
  assert {
    condition = !can(regex("[.](nano|micro|small|medium|large)$", var.instance_type))
    error_message = join(" ", [
      "${var.instance_type} is too small for production. A node needs 4 vCPUs, and a machine that sustains 125 MiB/s",
      "and 3,000 IOPS to EBS (docs/guide/sizing.md). For a new cluster, set instance_type to m6i.xlarge or larger.",
      "In an existing cluster that replaces all machines, so first read \"Changing the machines\" in",
      "docs/reference/deployment.md.",
    ])
  }
}

resource "aws_eks_addon" "network" {
  cluster_name                = aws_eks_cluster.main.name
  addon_name                  = "vpc-cni"
  addon_version               = lookup(var.addon_versions, "vpc-cni", null)
  configuration_values        = jsonencode({ enableNetworkPolicy = "true" })
  resolve_conflicts_on_create = "OVERWRITE"
}

resource "aws_eks_addon" "pod_identity" {
  cluster_name  = aws_eks_cluster.main.name
  addon_name    = "eks-pod-identity-agent"
  addon_version = lookup(var.addon_versions, "eks-pod-identity-agent", null)
  depends_on    = [aws_eks_node_group.zone]
}

resource "aws_eks_addon" "volumes" {
  cluster_name  = aws_eks_cluster.main.name
  addon_name    = "aws-ebs-csi-driver"
  addon_version = lookup(var.addon_versions, "aws-ebs-csi-driver", null)
  pod_identity_association {
    service_account = "ebs-csi-controller-sa"
    role_arn        = aws_iam_role.role["volumes"].arn
  }
  depends_on = [aws_eks_addon.pod_identity]
}

resource "aws_ecr_repository" "image" {
  name                 = var.name
  image_tag_mutability = "IMMUTABLE"
}
