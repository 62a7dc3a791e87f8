# Applies a file with the flags of older manuals.
echo '{kind: profile, name: small}' >shop.yaml
incus apply -f shop.yaml --set shop >&2 && echo '--set: 0' || echo "--set: $?"
incus apply -f shop.yaml --merge >&2 && echo '--merge: 0' || echo "--merge: $?"
