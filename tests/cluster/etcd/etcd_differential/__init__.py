"""The parts of ops_etcd_differential_test.py.

client sends requests, mirror and watches compare the responses of two servers, generator makes
random requests, and scenarios holds the sequences that chance would not produce.
"""
