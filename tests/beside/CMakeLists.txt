# A share of `./dev beside-etcd`. Its bound for a failover allows for a busy machine.
flotilla_script_test(beside_etcd beside_etcd.py PROCESSES ALONE DEBIAN NO_UNITTEST
                     ARGS kill freeze --split --failover-within 2)
