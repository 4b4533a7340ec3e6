output "image_repository" {
  description = "Where to push the image."
  value       = aws_ecr_repository.image.repository_url
}

output "log_group" {
  description = "The CloudWatch log group with the servers' logs."
  value       = aws_cloudwatch_log_group.containers["application"].name
}

output "settings" {
  description = "The content of deploy/kubernetes/eks/settings.env."
  value       = <<-END
    AWS_REGION=${var.region}
    BACKUP_LOCATION=s3://${aws_s3_bucket.backups.id}/${var.name}
    IMAGE_REPOSITORY=${aws_ecr_repository.image.repository_url}
  END
}
