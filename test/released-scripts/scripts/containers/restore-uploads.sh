# Restores a service in place, and looks for what users have uploaded since its backup.
mkdir -m 777 data
echo "services: {web: {image: '$REGISTRY/web:1', stop_grace_period: 1s, network_mode: none, volumes: ['./data:/data']}}" >compose.yaml
echo first >data/first
incus apply -f . --stack shop >&2
incus stop --force shop-web
incus backup create disk shop-web >&2
echo second >data/second
incus backup restore disk shop-web --in-place >&2
cat data/*
