# Builds and tests Flotilla on any Linux distribution, with current libraries from conda-forge.
# `./dev portable` uses this file; docs/install.md has the steps.
name: flotilla
channels:
  - conda-forge
  - nodefaults
dependencies:
  # Toolchain
  - cmake >=4.4
  - gxx_linux-64 >=16
  - lld
  - ninja
  - nodejs >=26
  - pkgconf
  - python >=3.11
  # The client library
  - fmt
  - libabseil
  - libgrpc >=1.80
  - libprotobuf
  - xxhash
  # kvd and kvctl
  - cli11
  - isa-l
  - jemalloc
  - libcurl
  - libedit
  - libmicrohttpd
  - libnghttp2
  - libxcrypt
  - nlohmann_json
  - openssl
  - prometheus-cpp
  - pugixml
  - rocksdb >=11
  - spdlog >=1.15
  - tomlplusplus
  - yaml-cpp
  - zlib
  - zstd
  # Tests
  - benchmark
  - curl
  - gmock
  - googleapis-common-protos
  - grpcio
  - gtest
  - mypy
  - protobuf
  - rapidcheck
  - seaweedfs ==4.09
