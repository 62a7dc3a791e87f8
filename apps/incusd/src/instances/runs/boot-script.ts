/** The exit status of {@link BOOT_SCRIPT} while the guest still boots. */
export const STILL_BOOTING = 75;

/**
 * Runs in the guest. cloud-init is part of the boot of systemd and OpenRC. Other init systems report no state, so the script looks for
 * their boot and DHCP scripts. It starts no program for that, which keeps it fast.
 */
export const BOOT_SCRIPT = `
read -r init </proc/1/comm
if [ "$init" = systemd ] || [ /proc/1/exe -ef /lib/systemd/systemd ]; then
  case $(systemctl is-system-running --wait || systemctl is-system-running) in *running* | *degraded*) exit 0 ;; esac
  exit ${STILL_BOOTING}
fi
if [ -x /sbin/openrc ]; then
  read -r level </run/openrc/softlevel
  case $level in '' | sysinit | boot) exit ${STILL_BOOTING} ;; esac
fi
for file in /proc/[0-9]*/comm; do
  read -r name <"$file" || continue
  case $name in
    openrc | cloud-init | default.script | dhclient-script) exit ${STILL_BOOTING} ;;
    rc | rcS)
      # A background job of the script has its name too, but does not lead its session.
      read -r pid _ _ _ _ session _ <"\${file%comm}stat" && [ "$pid" = "$session" ] && exit ${STILL_BOOTING} ;;
  esac
done
exit 0
`;

/** Runs in a guest whose boot does not end. It prints the units or scripts that still run, one a line. */
export const HANGING_SCRIPT = `
read -r init </proc/1/comm
if [ "$init" = systemd ] || [ /proc/1/exe -ef /lib/systemd/systemd ]; then
  systemctl list-jobs --no-legend --no-pager --full | while read -r _ unit _ state; do
    case $state in running*) echo "$unit" ;; esac
  done
  exit 0
fi
for file in /proc/[0-9]*/cmdline; do
  tr '\\0' '\\n' <"$file" | grep -E '^/etc/(init|rc.?)[.]d/.|/(cloud-init|default[.]script|dhclient-script)$'
done 2>&- | sort -u
`;
