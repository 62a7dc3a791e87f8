# Puts a file into a service once, and deploys a changed variable.
echo "services: {web: {image: '$REGISTRY/web:1', stop_grace_period: 1s, network_mode: none, environment: {MODE: '\${MODE}'}}}" >compose.yaml
MODE=test incus apply -f . --stack shop >&2
echo paid | incus file push - shop-web/etc/licence
MODE=live incus apply -f . --stack shop >&2
incus exec shop-web -- sh -c 'echo "$MODE"; cat /etc/licence || echo "no licence"'
