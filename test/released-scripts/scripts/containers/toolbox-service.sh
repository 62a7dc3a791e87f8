# Runs a service that relies on having a terminal and an init.
cat >compose.yaml <<END
services:
  worker: {image: '$REGISTRY/web:1', network_mode: none, command: [sh, -c, 'test -t 1 && echo terminal >/tmp/output; exec sleep 600']}
END
incus apply -f . --stack shop >&2
incus exec shop-worker -- sh -c 'until ps | grep -q "slee[p] 600"; do :; done; cat /tmp/output || echo "no terminal"'
incus exec shop-worker -- sh -c 'grep -q "^sleep" /proc/1/cmdline && echo "process 1" || echo "below an init"'
