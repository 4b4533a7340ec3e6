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
  region      = "eu-west-1"
  admin_cidrs = []
}

run "defaults" {
  command = plan
  assert {
    condition     = length(distinct(aws_subnet.private[*].availability_zone)) == 3
    error_message = "The machines must be in three zones."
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
    condition = (
      aws_eks_pod_identity_association.backup.namespace ==
      yamldecode(file("../kubernetes/eks/kustomization.yaml")).namespace
    )
    error_message = "The backup role must be bound to the namespace of the manifests."
  }
}
