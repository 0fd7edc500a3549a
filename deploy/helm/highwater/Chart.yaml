apiVersion: v2
name: highwater
description: A cluster of Highwater, a distributed commit log
type: application
version: 0.7.0
# Version of the program, and the default tag of its image.
appVersion: 0.7.0
# Required to number the pods from 1, like the nodes, and to read a pod's number from its labels.
kubeVersion: ">=1.28.0-0"
