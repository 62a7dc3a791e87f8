# Deploys a new image.
echo "services: {web: {image: '$REGISTRY/web:$VERSION', network_mode: none, stop_grace_period: 1s, volumes: ['/data']}}" >compose.yaml
incus apply -f . --stack shop >&2
incus stack list -f csv
incus list -f csv -c ns,image.id
incus storage volume list default type=custom -f csv -c n
