# shellcheck shell=bash
# The steps that docs/guides/cloud.md repeats for each KMS machine. Read this file into bash, in the folder that has it.
# A machine has a folder of its name there, and is reached at <name>.$DOMAIN.

# Without this, dstack-cloud lists the variables of .env in another order each time, which changes the compose hash.
export PYTHONHASHSEED=0

# describe_kms <name> <zone>: writes the folder of a new machine, with its settings and an admin token of its own.
describe_kms() {
  local name=${1:?name the machine} zone=${2:?name its zone} token draft
  _check_values "$name" && token=$(openssl rand -hex 32) && draft=$(mktemp -d) &&
    _settings_of "$name" "$(printf %s "$token" | sha256sum | cut -c -64)" >"$draft/kms.toml" &&
    (cd "$draft" && dstack config check kms kms.toml) &&
    dstack-cloud new "$name" --instance-name "$name" --zone "$zone" --os-image "$OS_IMAGE" --key-provider tpm --secure-time &&
    mv "$draft/kms.toml" "$name" && rmdir "$draft" &&
    install -m 600 <(echo "$token") "$name/admin.token" &&
    install -m 600 <(jq -n 'env | {A_KEY, B_KEY, C_KEY}') "$name/.user-config" &&
    cp prelaunch.sh "$name" &&
    # Compose would put a variable, which the host can choose, in the place of a single $.
    sed 's/^/      /; s/\$/$$/g' "$name/kms.toml" |
    sed -e "s|<image>|$KMS_IMAGE|; /<settings>/{r /dev/stdin" -e 'd}' docker-compose.yaml >"$name/docker-compose.yaml"
}

# Names a mistake that would otherwise show only on the deployed machine, whose name is the argument.
_check_values() {
  local key mistake=
  for key in A_KEY B_KEY C_KEY; do
    if grep -q "^[^#]*key_env *= *.$key" kms.toml && [[ ! $(printenv $key) =~ ^[A-Za-z0-9_~=.+/-]+$ ]]; then
      mistake="settings.sh must export $key, which can have only letters, digits and _~=.+/-"
    fi
  done
  [[ ${KMS_IMAGE:-} =~ @sha256:[0-9a-f]{64}$ ]] || mistake='KMS_IMAGE in settings.sh must end in @sha256: and the 64 digits of a digest.'
  [[ " $REPLICAS " == *" $1 "* ]] || mistake="Add $1 to REPLICAS in settings.sh, and read that file again."
  if [[ -e root-0.json ]] && ! grep -q '^expected_root' kms.toml; then
    mistake='kms.toml lacks expected_root, so this machine could make another root. Run pin_root with the file of the current root.'
  fi
  [[ -z $mistake ]] || { echo "$mistake" >&2 && return 1; }
}

# Prints kms.toml with the settings of one machine. The arguments are its name and the hash of its admin token.
_settings_of() {
  local peer names='' urls=''
  for peer in $REPLICAS; do
    [[ $peer == "$1" ]] || names+="\"$peer.$DOMAIN\", " urls+="\"https://$peer.$DOMAIN:12001\", "
  done
  sed -e 's/\r$//' \
    -e "/^\[core\]/a reserved_names = [$names]\naudit.peers = [$urls]\nonboard.allowed_hosts = [\"$1.$DOMAIN\"]" \
    -e "s/^auth_token_hash *=.*/auth_token_hash = \"$2\"/" kms.toml
}

# deploy_kms <name>: starts the machine, unless that was done before, and sets its firewall.
deploy_kms() {
  local name=${1:?name the machine}
  if [[ ! -e $name/deployed ]]; then dstack-cloud -C "$name" deploy && touch "$name/deployed" || return; fi
  set_firewall "$name"
}

# set_firewall <name>: lets only $WORKSTATION in, since Onboard has no authentication. A KMS that serves has 12001 open to all.
set_firewall() {
  local name=${1:?name the machine} port source
  for port in 8001 8090 12001; do
    source=${WORKSTATION:?}
    if [[ $port == 12001 && -e $name/root-ca.pem ]]; then source=0.0.0.0/0; fi
    # `fw allow` alone would keep the sources of an earlier rule.
    dstack-cloud -C "$name" fw remove "$port" >/dev/null 2>&1
    dstack-cloud -C "$name" fw allow "$port" --source "$source" || return
  done
}

# Verifies evidence against the files that were deployed. The arguments are the machine's name and those of `dstack verify`.
_verify_as() {
  local id=()
  # Only a machine with its keys from a KMS measures the id of app.json on every OS image. The compose hash names the others.
  if [[ $(jq -r .key_provider "$1/app.json") == kms ]]; then id=(--app-id "$(jq -r .app_id "$1/app.json")"); fi
  dstack verify "${@:2}" --compose "$1/shared/app-compose.json" "${id[@]}" \
    --os-image "${IMAGE:?}" --gcp-project "${PROJECT:?}" "${VERIFY[@]}"
}

# verify_kms <name>: verifies the running machine, and only then saves its measurement and its device id.
verify_kms() {
  local name=${1:?name the machine} verdict
  curl -sS --fail --max-time 10 --retry 40 --retry-delay 5 --retry-max-time 180 --retry-all-errors \
    "http://$name.$DOMAIN:8090/prpc/Info?json" -o "$name/info.json" &&
    _verify_as "$name" "$name/info.json" --accept certificate-key &&
    verdict=$(_verify_as "$name" "$name/info.json" --accept certificate-key --json) &&
    jq -er .claims.appInfo.mrAggregated <<<"$verdict" >"$name/measurement" &&
    jq -er .claims.appInfo.deviceId <<<"$verdict" >"$name/device"
}

# entries <name>...: prints the options of `dstack chain` that allow these verified machines as KMSs.
entries() {
  local name
  echo "--os-image $IMAGE"
  for name; do echo "--mr-aggregated $(cat "$name/measurement" || echo unverified) --kms-device $(cat "$name/device")"; done
}

# verify_root <name> <file>: if that machine made the root in root.new, gives root.new the name of this file.
verify_root() {
  _verify_as "${1:?name the machine}" root.new --accept root-keys && mv --backup=numbered root.new "${2:?name the file}"
}

# pin_root <file of a root>: machines that you describe from now on take only that root, or a later one that follows it.
pin_root() {
  local key
  key=$(jq -er .k256_pubkey "${1:?name the file of the root}") &&
    sed -i -e '/^expected_root/d' -e "/^\[core\]/a expected_root = \"$key\"" kms.toml
}

# join_kms <name> <source> [--leaked]: gets a new machine the root keys of a running one, and prints the response.
# With --leaked, the new machine also makes the root that follows a leak.
join_kms() {
  local name=${1:?name the machine} source=${2:?name the source} leaked=false status
  case ${3:-} in
    '') ;;
    --leaked) leaked=true ;;
    *) echo "join_kms has no option $3." >&2 && return 2 ;;
  esac
  admin "$source" dstack kms handover --minutes 5 >&2 || return
  curl -sS --fail-with-body "http://$name.$DOMAIN:12001/prpc/Onboard.Onboard?json" -d "{
    \"source_url\": \"https://$source.$DOMAIN:12001\", \"domain\": \"$name.$DOMAIN\", \"rotate\": $leaked, \"leaked\": $leaked}"
  status=$?
  echo
  admin "$source" dstack kms handover --minutes 0 >&2 && return $status
}

# serve_kms <name> <file of the current root>: ends the machine's setup, if that is still due, and opens its main port to all.
serve_kms() {
  local name=${1:?name the machine}
  { curl -sk --fail --max-time 10 "https://$name.$DOMAIN:12001/health" -o /dev/null || dstack kms finish "$name.$DOMAIN:12001"; } &&
    trust_root "$name" "${2:-}" &&
    set_firewall "$name"
}

# trust_root <name> <file of the current root>: saves that root's certificate, under which `admin` then trusts the machine.
trust_root() {
  local name=${1:?name the machine} wanted certificate end=$((SECONDS + 45))
  wanted=$(jq -er .ca_pubkey "${2:?name the file of the root}") || return
  # What a KMS shows in public lags the chain by up to 30 s.
  until certificate=$(_root_shown_by "$name" 2>/dev/null) && [[ $(_public_key_of <<<"$certificate") == "$wanted" ]]; do
    if ((SECONDS > end)); then
      _root_shown_by "$name" >/dev/null
      echo "$name does not serve the root of $2. After an activation, wait until its block is finalized." >&2 && return 1
    fi
    sleep 2
  done
  echo "$certificate" >"$name/root-ca.pem"
}

_root_shown_by() {
  curl -sSk --max-time 10 "https://$1.$DOMAIN:12001/prpc/GetMeta?json" | jq -er '.ca_cert // error(.error)' | openssl x509
}

_public_key_of() { openssl x509 -noout -pubkey | openssl pkey -pubin -outform der | od -An -v -tx1 | tr -d ' \n'; }

# admin <name> <command>...: runs a command such as `dstack kms status` on the machine's admin port.
admin() {
  local name=${1:?name the machine}
  DSTACK_KMS_ADMIN_TOKEN=$(<"$name/admin.token") "${@:2}" --admin "https://$name.$DOMAIN:8001" --root-ca "$name/root-ca.pem"
}

# compose_hash <app-compose.json> and enclave_hash <image file>: print the hash by which a contract knows that version.
compose_hash() { sha256sum <"$1" | cut -c -64; }
enclave_hash() { dstack get-keys --show-mrs "$1" | jq -er .os_image_hash; }

# allowed <option> <options of dstack chain check>...: prints every entry of that kind which the contract allows or is about
# to allow, as options for `dstack chain revoke`. It fails unless the providers have shown the contract's whole history.
allowed() {
  local report
  report=$(_complete_check "${@:2}") &&
    jq -r --arg option "${1:?name the option}" '.allowed[] | select(.option == $option) | "\(.option) \(.value)"' <<<"$report"
}

# Prints the JSON of `dstack chain check` with these options, provided that its lists are complete.
_complete_check() {
  local report
  # Status 1 is about other things, and the report explains status 3.
  report=$(dstack chain check "$@" --json) || [[ $? == [13] ]] || return
  # `input` fails if the check has printed nothing.
  jq -n 'input | if .allowedIsComplete then . else
    error(["the list is not complete", (.checks[]? | select(.status == "failed").says)] | join(": ")) end' <<<"$report"
}

# all_known <settings>: fails if DstackKms has an application whose id is neither in an .id file nor in the file `strangers`.
all_known() {
  local report ids id status=0
  report=$(_complete_check -c "${1:?name the settings, such as kms.toml}") && ids=$(jq -r '.applications[][2:]' <<<"$report") || return
  for id in $ids; do
    grep -qis "$id" strangers ./*.id && continue
    echo "The application $id has no .id file. If it is yours, write that id to <name>.id, and treat it like the others." \
      'If you are sure that none of your machines has had its keys, add it to the file `strangers`.' >&2
    status=1
  done
  return $status
}

# only_allowed <settings> [<file of the new root> <app-compose.json or .eif file>...]: fails if any application, other than
# a stranger's, allows another version than these, or is about to. It also fails if one of these is from before that root.
only_allowed() {
  local settings=${1:?name the settings, such as kms.toml} file new=' ' since=0 id report versions version block status=0
  for file in "${@:3}"; do new+="0x$(_hash_under_root "$2" "$file") " || status=1; done
  ((status == 0)) || return
  all_known "$settings" || return
  if (($# > 2)); then since=$(_first_block_of_newest_kmss "$settings") || return; fi
  for id in *.id; do
    report=$(_complete_check -c "$settings" --app-id "$(<"$id")") &&
      versions=$(jq -r '.allowed[] | select(.option == "--compose-hash") | "\(.value) \(.firstBlock)"' <<<"$report") ||
      { echo "The versions of $id cannot be listed." >&2 && return 1; }
    while read -r version block && [[ $version ]]; do
      if [[ $new != *" $version "* ]]; then
        echo "${id%.id} allows $version, or is about to. Finish the round of the dstack chain revoke that names it, or begin one." >&2
        status=1
      elif [[ $block != null ]] && ((block < since)); then
        echo "${id%.id} has had $version since before the new root. Revoke it, and build a version that pins that root." >&2
        status=1
      fi
    done <<<"$versions"
  done
  return $status
}

# Prints the hash of a version. The arguments are the file of a root, which a workload must pin, and the version's file.
_hash_under_root() {
  local key
  key=$(jq -er .ca_pubkey "$1") || { echo "$1 is not the file of a root." >&2 && return 1; }
  if [[ $2 == *.eif ]]; then
    enclave_hash "$2"
  elif jq -e --arg key "$key" '.key_provider_id == $key' "$2" >/dev/null; then
    compose_hash "$2"
  else
    echo "$2 does not pin $1. If that is the new root, revoke every version of this application, and allow one that pins it." >&2 && return 1
  fi
}

# Prints the block in which the first machine of the newest root was registered. No version can have pinned that root before.
_first_block_of_newest_kmss() {
  local report
  report=$(_complete_check -c "$1") && jq -er '.allowed | map(select(.option == "--mr-aggregated"))
    | (map(.epochs[]) | max) as $newest | map(select(any(.epochs[]; . == $newest)).firstBlock) | min' <<<"$report"
}
