# Runs a stack for a test, and checks that nothing is left.
echo "services: {web: {image: '$REGISTRY/web:1', network_mode: none, stop_grace_period: 1s}}" >compose.yaml
incus apply -f . --stack preview >&2
incus stack list -f csv
incus stack down preview >&2
echo "left: $(incus stack list -f csv)"
incus stack show preview >&2 || echo "show: $?"
incus project delete "$INCUS_PROJECT"
