apiVersion: v2
name: ticketrail
description: A replicated work queue that loses nothing
type: application
version: 0.5.0
# The version of the server, and the tag of its image.
appVersion: 0.5.0
kubeVersion: ">=1.29.0-0"
home: https://github.com/ticketrail/ticketrail
sources:
  - https://github.com/ticketrail/ticketrail
keywords: [queue, raft, scheduler, saga, workers]
annotations:
  artifacthub.io/license: Apache-2.0
