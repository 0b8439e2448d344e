#!/bin/sh
# Runs on the KMS's machine before Compose, and passes the API keys of the chain's providers on. They come in .user-config,
# which is not measured. So only these names, and only the characters of a key, get from that file to Compose.
for name in A_KEY B_KEY C_KEY; do
  value=$(jq -r --arg name "$name" '.[$name] // ""' /dstack/.host-shared/.user-config | tr -cd 'A-Za-z0-9_~=.+/-')
  printf "%s='%s'\n" "$name" "$value"
done >.env
