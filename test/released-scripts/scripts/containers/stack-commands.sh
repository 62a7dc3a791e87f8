# Stops and starts a stack, and takes it down with and without its volumes.
echo "{services: {db: {image: '$REGISTRY/db:1', volumes: ['data:/data']}}, volumes: {data: {}}}" >compose.yaml
incus apply -f . --stack shop >&2
incus stack stop shop >&2
incus stack list -f json | jq -c '.[] | del(.id, .networks)'
incus stack down shop >&2
incus stack list -f csv
incus storage volume list default type=custom -f csv -c n
incus stack down shop --volumes --yes >&2
incus stack list -f csv | wc -l
