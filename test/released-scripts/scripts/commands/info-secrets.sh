# Looks for a secret in what it pastes into a bug report.
incus config set loki.auth.password=swordfish
echo "shown: $(incus info | grep -c swordfish)"
incus config get loki.auth.password
incus config unset loki.auth.password
