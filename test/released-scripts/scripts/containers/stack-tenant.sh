# Deploys twice in a restricted project, which has no snapshots.
incus project set "$INCUS_PROJECT" restricted=true
echo "services: {web: {image: '$REGISTRY/web:1', environment: {MODE: '\${MODE}'}}}" >compose.yaml
for mode in test live; do
  MODE=$mode incus apply -f . --stack shop >&2 || echo "$mode: $?"
done
incus list -f csv -c ns,environment.MODE
