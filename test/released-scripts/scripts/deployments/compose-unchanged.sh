# Applies an unchanged Compose file, which must restart nothing.
mkdir -p data
cat >compose.yaml <<END
services:
  web: {image: '$REGISTRY/web:1', restart: unless-stopped, depends_on: [db], volumes: ['./data:/data'], environment: [MODE=live]}
  db: {image: '$REGISTRY/db:1', mem_limit: 256m, tty: true}
END
[ -e pids ] && { incus apply -f . --stack shop --dry-run >&2 || echo "drift: $?"; }
incus apply -f . --stack shop >&2
incus list -f csv -c np >>pids
sort -u pids | cut -d, -f1
