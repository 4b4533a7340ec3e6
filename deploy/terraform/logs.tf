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
  cluster_name  = aws_eks_cluster.main.name
  addon_name    = "amazon-cloudwatch-observability"
  addon_version = lookup(var.addon_versions, "amazon-cloudwatch-observability", null)
  # By default the add-on injects Java, Python, Node.js and .NET agents into every pod behind a service.
  configuration_values = jsonencode({
    manager = { applicationSignals = { autoMonitor = { monitorAllServices = false } } }
  })
  pod_identity_association {
    service_account = "cloudwatch-agent"
    role_arn        = aws_iam_role.role["logs"].arn
  }
  depends_on = [aws_eks_addon.pod_identity, aws_cloudwatch_log_group.containers]
}
