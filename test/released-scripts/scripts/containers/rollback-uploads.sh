# Rolls a deployment back, and looks for what users have uploaded since.
mkdir -m 777 data
echo "services: {web: {image: '$REGISTRY/web:\${TAG}', stop_grace_period: 1s, network_mode: none, volumes: ['./data:/data']}}" >compose.yaml
echo first >data/first
for tag in 1 2; do TAG=$tag incus apply -f . --stack shop >&2; done
echo second >data/second
incus stack rollback shop --yes >&2
incus exec shop-web -- sh -c 'cat /etc/release /data/*'
