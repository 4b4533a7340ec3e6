# Plans against a mock provider, so `tofu test` needs no AWS account.
mock_provider "aws" {
  mock_data "aws_availability_zones" {
    defaults = { names = ["eu-west-1a", "eu-west-1b", "eu-west-1c", "eu-west-1d"] }
  }
  mock_resource "aws_iam_role" {
    defaults = { arn = "arn:aws:iam::123456789012:role/mock", name = "mock" }
  }
  mock_resource "aws_s3_bucket" {
    defaults = { arn = "arn:aws:s3:::mock", id = "mock" }
  }
}

variables {
  region         = "eu-west-1"
  admin_cidrs    = []
  addon_versions = { amazon-cloudwatch-observability = "v5.0.0-eksbuild.1" }
}

run "defaults" {
  command         = plan
  expect_failures = [check.machine_size]
  assert {
    condition     = alltrue([for group in aws_eks_node_group.zone : group.instance_types == tolist(["m6i.large"])])
    error_message = "Another default would replace the machines of existing clusters."
  }
  assert {
    condition     = length(distinct(aws_subnet.private[*].availability_zone)) == 3
    error_message = "The machines must be in three zones."
  }
  assert {
    condition     = contains(data.aws_availability_zones.all.exclude_zone_ids, "use1-az3")
    error_message = "Zones that EKS refuses must be excluded."
  }
  assert {
    condition     = !jsondecode(aws_eks_addon.logs.configuration_values).manager.applicationSignals.autoMonitor.monitorAllServices
    error_message = "CloudWatch must not inject agents into the pods."
  }
  assert {
    condition     = aws_eks_addon.logs.addon_version == "v5.0.0-eksbuild.1"
    error_message = "A pinned add-on must get its version."
  }
  assert {
    condition     = !aws_eks_cluster.main.vpc_config[0].endpoint_public_access
    error_message = "Without admin_cidrs, the API must be private."
  }
  assert {
    condition     = strcontains(output.settings, "\nBACKUP_LOCATION=s3://mock/capstan\n")
    error_message = "The settings must name the bucket."
  }
  assert {
    condition = alltrue([for values in [yamldecode(output.helm_values)] :
      "${values.fullnameOverride}-backup" == aws_eks_pod_identity_association.backup.service_account &&
      values.backup.s3 == { url = "s3://mock/capstan", region = "eu-west-1" } &&
      values.storage.storageClass == yamldecode(file("../kubernetes/eks/storage-class.yaml")).metadata.name
    ])
    error_message = "The chart's values must fit the role, the bucket and the storage class."
  }
  assert {
    condition = (
      aws_eks_pod_identity_association.backup.namespace ==
      yamldecode(file("../kubernetes/eks/kustomization.yaml")).namespace
    )
    error_message = "The backup role must be bound to the namespace of the manifests."
  }
}

run "the_recommended_machine_gives_no_warning" {
  command = plan
  variables {
    instance_type = "m6i.xlarge"
  }
  assert {
    condition     = alltrue([for group in aws_eks_node_group.zone : group.instance_types == tolist(["m6i.xlarge"])])
    error_message = "Every zone must get the chosen instance type."
  }
}

run "a_small_machine_is_used_despite_the_warning" {
  command = plan
  variables {
    instance_type = "t3.medium"
  }
  expect_failures = [check.machine_size]
  assert {
    condition     = alltrue([for group in aws_eks_node_group.zone : group.instance_types == tolist(["t3.medium"])])
    error_message = "Every zone must get the chosen instance type."
  }
}
