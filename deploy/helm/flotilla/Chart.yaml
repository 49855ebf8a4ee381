apiVersion: v2
name: flotilla
description: A replicated, sharded, transactional key-value store that also serves etcd's API.
type: application
version: 1.0.0
appVersion: "1.0.0"
kubeVersion: ">=1.27.0-0"
keywords: [database, etcd, key-value, raft]
