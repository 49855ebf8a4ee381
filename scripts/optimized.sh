# shellcheck shell=bash
# ./dev optimize and ./dev train: the kvd of the packages. Sourced by ./dev and by the Dockerfile.
#
# Debian builds RocksDB, gRPC and protobuf with assertions. These commands compile the same versions
# again, with Flotilla's code, under ThinLTO and a profile. docs/development.md has the gain.
#
# Clang compiles this build, because its profile is one file that outlasts changes to the sources.

optimized_profile=scripts/libraries/kvd.profdata.xz
optimized_sources=$PWD/build/library-sources
# A profile names a function with internal linkage by its file, which must not include a directory.
profile_flags='-mllvm -static-func-full-module-prefix=false'

# Downloads the sources of the installed packages, with APT's checks and without changing its state.
fetch_library_sources() {
  local wanted
  wanted=$(dpkg-query -W -f='${source:Package}=${source:Version}\n' \
    librocksdb-dev libgrpc-dev libprotobuf-dev)
  [[ $wanted != "$(cat "$optimized_sources/versions" 2>/dev/null)" ]] || return 0
  echo "downloading the sources of ${wanted//$'\n'/ }"
  rm -rf "$optimized_sources" build/{optimized,instrumented}
  mkdir -p "$optimized_sources/lists/partial"
  (
    cd "$optimized_sources" || exit
    # shellcheck disable=SC2016  # APT expands these.
    apt-get indextargets --no-release-info --format 'deb-src $(REPO_URI) $(RELEASE) $(COMPONENT)' \
      'Identifier: Packages' 'Component: main' | grep ' bookworm\(-[a-z]*\)\? ' | sort -u >sources.list
    local library apt=(apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list"
      -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$PWD/lists" -o Dir::Cache::pkgcache=
      -o Dir::Cache::srcpkgcache= -o "APT::Sandbox::User=$(id -un)")
    "${apt[@]}" update
    for library in $wanted; do
      "${apt[@]}" source --download-only "$library"
      dpkg-source --no-check -x "${library%=*}"_*.dsc "${library%=*}" >/dev/null 2>&1
    done
    echo "$wanted" >versions
  )
}

# build_with_libraries NAME FLAGS [PROGRAM]: builds kvd, or a program of the tests, into
# build/NAME/bin, with FLAGS for all of its code.
build_with_libraries() {
  local libraries=$PWD/build/$1/libraries program=${3:-kvd} tests=OFF
  [[ $program == kvd ]] || tests=ON
  cmake -S scripts/libraries -B "$libraries" -G Ninja --log-level=ERROR -Wno-author \
    -DSOURCES="$optimized_sources" -DCMAKE_BUILD_TYPE=Release -DCMAKE_C_FLAGS="$2" \
    -DCMAKE_CXX_FLAGS="$2" --toolchain "$PWD/scripts/cmake/ClangToolchain.cmake" >/dev/null
  cmake --build "$libraries"
  cmake --preset clang -B "build/$1" -DFLOTILLA_TESTS=$tests -DFLOTILLA_INSTALL=OFF \
    -DFLOTILLA_WERROR=OFF -DCMAKE_CXX_FLAGS="$2" -DFLOTILLA_ARCHIVE_DIRECTORY="$libraries/lib" \
    -DCMAKE_EXE_LINKER_FLAGS="-Wl,--thinlto-cache-dir=$PWD/build/$1/lto" >/dev/null
  cmake --build "build/$1" --target "$program"
}

# optimize [PROGRAM]: builds kvd, or PROGRAM, into build/optimized/bin. A function that has changed
# since the training gets no profile.
optimize() {
  require_toolchain
  # shellcheck disable=SC2154  # The lists are in scripts/setup.sh.
  install_packages "${program_packages[@]}" "${packaging_packages[@]}" "${optimizing_packages[@]}"
  # New sources empty the build directory, so they come before the profile.
  fetch_library_sources
  # With the hash in its name, a new profile changes the flags, and everything is compiled again.
  local profile
  profile=$PWD/build/optimized/$(sha256sum "$optimized_profile" | cut -c 1-16).profdata
  mkdir -p build/optimized
  [[ -f $profile ]] || { xz -dc "$optimized_profile" >"$profile.new" && mv "$profile"{.new,}; }
  build_with_libraries optimized \
    "-flto=thin -fprofile-use=$profile $profile_flags -Wno-backend-plugin" "${1:-kvd}"
}

# Runs the benchmark suite on an instrumented kvd, and replaces the profile in the repository.
train() {
  build_quietly kvd kvctl flotilla_{bench,feed_bench,contention}
  install_packages "${optimizing_packages[@]}"
  install_kubernetes
  fetch_library_sources
  build_with_libraries instrumented "-fprofile-generate $profile_flags"
  local counts=$PWD/build/instrumented/counts
  rm -rf "$counts"
  ln -sf "$PWD"/build/bin/{kvctl,flotilla_*} build/instrumented/bin
  export LLVM_PROFILE_FILE=$counts/%m.profraw BENCH_BIN=build/instrumented/bin
  tests/bench/suite.py builds light values watches leases etcd_hot etcd_kube security \
    --rounds 1 --seconds 1 --scale 0.2
  tests/bench/kube.py rows mix --system Flotilla --rounds 1 --seconds 1 --objects 1000 \
    --period 10 --steps 1
  # A function that never ran is left out. It is then optimized as usual, and not for size.
  llvm-profdata-22 merge --sparse "$counts"/*.profraw -o "$counts/kvd.profdata"
  xz -9 -c "$counts/kvd.profdata" >"$optimized_profile"
}

# optimize_command [--test]
optimize_command() {
  [[ $* == '' || $* == --test ]] || usage_error './dev optimize takes no option but --test'
  optimize kvd
  [[ $* == --test ]] || return 0
  build_quietly
  # shellcheck disable=SC2154  # It is in scripts/test.sh.
  TEST_KVD=$PWD/build/optimized/bin/kvd run_ctest -L '^cluster$' -j "$process_test_jobs"
}
