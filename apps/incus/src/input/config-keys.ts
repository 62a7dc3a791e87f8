/** Instance options known at 6.0.4, by their first part. A column may show any of them, set or not. */
const KNOWN: Readonly<Record<string, string>> = {
  agent: 'nic_config',
  boot: 'autorestart autorestart.policy autostart autostart.delay autostart.priority host_shutdown_action host_shutdown_timeout stop.priority',
  'cloud-init': 'network-config user-data vendor-data',
  cluster: 'evacuate',
  healthcheck: 'command disabled http interval restart retries start_period tcp timeout',
  initial: 'secureboot.db secureboot.dbt secureboot.dbx secureboot.kek secureboot.mok secureboot.pk',
  limits:
    'cpu cpu.allowance cpu.nodes cpu.priority disk.priority hugepages.1GB hugepages.1MB hugepages.2MB hugepages.64KB memory memory.enforce memory.hugepages memory.oom_priority memory.swap memory.swap.priority processes',
  linux: 'kernel_modules',
  migration: 'incremental.memory incremental.memory.goal incremental.memory.iterations stateful',
  nvidia: 'driver.capabilities require.cuda require.driver runtime',
  raw: 'apparmor idmap lxc qemu qemu.conf qemu.qmp.early qemu.qmp.post-start qemu.qmp.pre-start qemu.scriptlet seccomp',
  security:
    'agent.metrics csm guestapi guestapi.images idmap.base idmap.isolated idmap.size iommu nesting privileged protection.delete protection.shift protection.start secureboot sev sev.policy.es sev.session.data sev.session.dh syscalls.allow syscalls.blacklist syscalls.blacklist_compat syscalls.blacklist_default syscalls.deny syscalls.deny_compat syscalls.deny_default syscalls.intercept.bpf syscalls.intercept.bpf.devices syscalls.intercept.mknod syscalls.intercept.mount syscalls.intercept.mount.allowed syscalls.intercept.mount.fuse syscalls.intercept.mount.shift syscalls.intercept.sched_setscheduler syscalls.intercept.setxattr syscalls.intercept.sysinfo syscalls.whitelist',
  snapshots: 'expiry pattern schedule schedule.stopped',
  volatile:
    'apply_nvram apply_template base_image cloud-init.instance-id cluster.group cpu.nodes evacuate.origin idmap.base idmap.current idmap.next last_state.exit_status last_state.idmap last_state.power last_state.ready rebalance.last_move uuid uuid.generation vm.definition vsock_id',
};

const FREE_PREFIXES = [
  'environment.',
  'user.',
  'image.',
  'smbios11.',
  'systemd.credential.',
  'systemd.credential-binary.',
  'initial.nvram.',
  'initial.nvram-binary.',
  'limits.kernel.',
  'linux.sysctl.',
];
/** Ends of the volatile keys that every device has. */
const VOLATILE_ENDS =
  'apply_quota ceph_rbd host_name hwaddr mig.uuid name vgpu.uuid last_state.created last_state.hwaddr last_state.ip_addresses last_state.mtu last_state.pci.driver last_state.pci.parent last_state.pci.slot.name last_state.usb.bus last_state.usb.device last_state.vdpa.name last_state.vf.hwaddr last_state.vf.id last_state.vf.parent last_state.vf.spoofcheck last_state.vf.vlan'.split(
    ' ',
  );

/** Those with a fixed name that users set; the volatile ones are the server's. */
export const instanceConfigKeys = (): string[] =>
  Object.entries(KNOWN).flatMap(([group, keys]) => (group === 'volatile' ? [] : keys.split(' ').map((key) => `${group}.${key}`)));

export function isInstanceConfigKey(key: string): boolean {
  const at = key.indexOf('.');
  const [group, rest] = [key.slice(0, at), key.slice(at + 1)];
  if (KNOWN[group]?.split(' ').includes(rest)) return true;
  if (FREE_PREFIXES.some((prefix) => key.startsWith(prefix))) return true;
  return group === 'volatile' && VOLATILE_ENDS.some((end) => key.endsWith(`.${end}`));
}
