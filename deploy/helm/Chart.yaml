apiVersion: v2
name: capstan
description: A distributed key-value server that speaks the Redis protocol
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.27.0-0"
