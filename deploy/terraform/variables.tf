variable "region" {
  description = "An AWS region with at least three availability zones."
  type        = string
}

variable "admin_cidrs" {
  description = "The networks that may reach the Kubernetes API from outside the VPC. Empty: none."
  type        = list(string)
  validation {
    condition     = alltrue([for cidr in var.admin_cidrs : can(cidrnetmask(cidr))])
    error_message = "Each entry must be an IPv4 CIDR block, such as 203.0.113.7/32."
  }
}

variable "name" {
  description = "The name of the EKS cluster, and the prefix of the other resources."
  type        = string
  default     = "capstan"
  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{0,22}[a-z0-9]$", var.name))
    error_message = "The name must have 2 to 24 lower-case letters, digits or inner hyphens."
  }
}

variable "kubernetes_version" {
  description = "Unset, a new cluster gets the default version of EKS, and an existing one keeps its own. Zones need 1.35 or later."
  type        = string
  default     = null
}

variable "addon_versions" {
  description = "Pins EKS add-ons, by name. The others get the default version of the day on which they are created."
  type        = map(string)
  default     = {}
  validation {
    condition = length(setsubtract(keys(var.addon_versions), [
      "amazon-cloudwatch-observability", "aws-ebs-csi-driver", "eks-pod-identity-agent", "vpc-cni"
    ])) == 0
    error_message = "Each key must be an addon_name of eks.tf or logs.tf."
  }
}

variable "vpc_cidr" {
  description = "The address range of the new VPC."
  type        = string
  default     = "10.0.0.0/16"
}

# The default must stay as it is: a new one would replace the machines of every cluster that relies on it.
variable "instance_type" {
  description = "An x86-64 instance type. The default suits a trial; production needs m6i.xlarge or larger. A change replaces all machines."
  type        = string
  default     = "m6i.large"
}

variable "machines_per_zone" {
  description = "The number of machines in each of the three zones."
  type        = number
  default     = 1
}

variable "log_retention_days" {
  description = "How long CloudWatch keeps logs."
  type        = number
  default     = 30
}
