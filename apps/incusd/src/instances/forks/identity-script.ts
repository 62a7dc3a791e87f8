import { DHCP_DIRECTORIES } from '@incus/drivers/image/template/guest-identity.js';

/** Does in a VM what `renewIdentity` does for a container. Its arguments are the machine ID, the name and cloud-init's instance ID. */
export const IDENTITY_SCRIPT = `
set -e
# The agent can start before the root file system is writable.
for _ in 1 2 3 4 5 6 7 8 9 10; do [ -w /etc ] || sleep 1; done

# cloud-init must not count this boot, which has no network, as the first one.
if [ -d /var/lib/cloud ]; then
  [ ! -d /run/systemd/system ] || systemctl stop 'cloud-init*.service' 'cloud-config.*' 'cloud-final.*'
  for state in "/var/lib/cloud/instances/$2" "/var/lib/cloud/instances/$3"; do
    [ ! -d "$state" ] || rm -rf "$state" /var/lib/cloud/instance /var/lib/cloud/data/instance-id
  done
fi

for file in /etc/machine-id /var/lib/dbus/machine-id; do
  # systemd mounts a new ID over an empty file.
  [ ! -s $file ] || grep -q " $(readlink -f $file) tmpfs " /proc/mounts || echo "$1" >$file
done

if [ -w /etc/hostname ] && [ ! -L /etc/hostname ]; then
  former=$(tr -cd 'A-Za-z0-9.-' </etc/hostname)
  echo "$2" >/etc/hostname
  if [ -w /etc/hosts ] && [ "\${former:-localhost}" != localhost ]; then
    sed -E -i "/^127[.]/s/([[:space:]])$former([[:space:]]|\\$)/\\\\1$2\\\\2/" /etc/hosts
  fi
fi

for directory in ${DHCP_DIRECTORIES.join(' ')}; do
  [ ! -d $directory ] || (cd $directory && rm -f -- duid secret secret_key dhclient*.leases dhclient*.leases~ *.lease *.lease6)
done

if ls /etc/ssh/ssh_host_*_key >/dev/null 2>&1 && command -v ssh-keygen >/dev/null; then
  rm -f /etc/ssh/ssh_host_*
  ssh-keygen -A >/dev/null
fi
sync
`;
