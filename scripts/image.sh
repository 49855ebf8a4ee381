# shellcheck shell=bash
# ./dev image: builds the container image. Sourced by ./dev.

# The authorities that this host's tools trust.
host_ca_bundle() { echo "${NODE_EXTRA_CA_CERTS:-${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}}"; }

# image_from_package FILE TAG: uses the Dockerfile's last stage, with FILE in place of its first.
image_from_package() {
  local context status=0
  context=$(mktemp -d)
  mkdir "$context/deploy"
  cp deploy/healthcheck "$context/deploy"
  cp "$1" "$context/flotilla_built.deb"
  {
    printf '%s\n' 'FROM scratch AS build' 'COPY flotilla_built.deb /packages/'
    sed -n '/^FROM [^ ]*$/,$p' deploy/Dockerfile
  } >"$context/Dockerfile"
  docker build -t "$2" "$context" || status=$?
  rm -r "$context"
  return "$status"
}

# image [--package FILE] [--ca-bundle FILE] [--tag NAME]
image() {
  local package='' bundle='' tag=flotilla
  while (($#)); do
    case $1:${2:+given} in
      --package:given) package=$2 ;;
      --ca-bundle:given) bundle=$2 ;;
      --tag:given) tag=$2 ;;
      *) usage_error './dev image takes --package FILE, --ca-bundle FILE and --tag NAME' ;;
    esac
    shift 2
  done
  local file
  for file in "$package" "$bundle"; do
    [[ -z $file || -f $file ]] || usage_error "there is no file $file"
  done
  if [[ -n $package && $(dpkg-deb --field "$package" Package 2>/dev/null) != flotilla ]]; then
    usage_error "$package is not the package flotilla, which ./dev package builds"
  fi
  if [[ -n $bundle ]] && ! grep -qs 'BEGIN CERTIFICATE' "$bundle"; then
    usage_error "$bundle has no certificate in PEM form"
  fi
  docker_ready
  base_image
  if [[ -n $package ]]; then
    image_from_package "$package" "$tag"
  else
    micromamba_image
    provide_ca_bundle "$bundle"
    docker build -t "$tag" --build-arg "OPTIMIZE=${FLOTILLA_OPTIMIZE:-true}" -f deploy/Dockerfile .
  fi
}

# provide_ca_bundle [FILE]: puts FILE where the Dockerfile looks. Without FILE, a bundle that is
# already there stays, and otherwise it takes the host's.
provide_ca_bundle() {
  local target=deploy/ca-bundle.crt
  if [[ -n ${1:-} ]]; then
    [[ $1 -ef $target ]] || cp "$1" "$target"
  elif [[ ! -f $target && -f $(host_ca_bundle) ]]; then
    cp "$(host_ca_bundle)" "$target"
  fi
}
