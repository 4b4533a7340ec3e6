"""The container image, Docker, Kubernetes and Helm."""
