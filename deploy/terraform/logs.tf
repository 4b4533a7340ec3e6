# AWS chooses these names. The groups are created first, because they would otherwise keep logs for ever.
resource "aws_cloudwatch_log_group" "control_plane" {
  name              = "/aws/eks/${var.name}/cluster"
  retention_in_days = var.log_retention_days
}

resource "aws_cloudwatch_log_group" "containers" {
  for_each          = toset(["application", "dataplane", "host", "performance"])
  name              = "/aws/containerinsights/${var.name}/${each.key}"
  retention_in_days = var.log_retention_days
}

resource "aws_eks_addon" "logs" {
  cluster_name = aws_eks_cluster.main.name
  addon_name   = "amazon-cloudwatch-observability"
  pod_identity_association {
    service_account = "cloudwatch-agent"
    role_arn        = aws_iam_role.role["logs"].arn
  }
  depends_on = [aws_eks_addon.pod_identity, aws_cloudwatch_log_group.containers]
}
