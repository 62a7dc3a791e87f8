/** What a copy, a restore under a new name and a drill do with each key and device option. A test fails for one without a rule. */
import { APPLY_KEYS } from './apply.js';
import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import { ruleFinder } from '../values/name-rules.js';

/**
 * - `content`: it is part of how the instance works, so all of them keep it.
 * - `outside`: it acts beyond the instance. A drill leaves it out.
 * - `identity`: others find the original by it. A drill and the copy of a service leave it out.
 */
export type CopyRule = 'content' | 'outside' | 'identity';

interface Layer {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

export const copyRuleOfKey = ruleFinder<CopyRule>({
  identity: 'ingress.routes* oci.network placement.*',
  outside: `backups.* boot.* cluster.evacuate healthcheck.restart nvidia.* oci.dns.domain oci.dns.nameservers oci.dns.search oci.hosts
    raw.lxc raw.qemu* replication.* security.protection.delete security.tags snapshots.* volatile.*.bus volatile.*.hwaddr volatile.*.name
    lifetime.*`,
  content: `agent.nic_config cloud-init.* environment.* healthcheck.* image.* initial.* limits.* linux.kernel_modules linux.sysctl.*
    migration.* oci.capabilities oci.command oci.cwd oci.dns.options oci.dns.resolver oci.entrypoint oci.environment oci.files oci.gid
    oci.groups oci.hostname oci.init oci.log.* oci.no_new_privileges oci.readonly oci.shm_size oci.stdin oci.stop_signal oci.tty oci.uid
    oci.user raw.apparmor raw.idmap raw.seccomp security.agent.metrics security.bpffs.* security.csm security.guestapi* security.idmap.*
    security.iommu security.nesting security.privileged security.protection.shift security.protection.start security.secureboot
    security.sev* security.syscalls.* smbios11.* systemd.credential* user.* volatile.* oci.dns.names egress.allow`,
});

/** Takes `TYPE/OPTION`. The rule of `TYPE/type` is that of the whole device. A drill judges the source of each disk itself. */
export const copyRuleOfOption = ruleFinder<CopyRule>({
  identity: `infiniband/hwaddr infiniband/*_guid nic/dns.aliases nic/host_name nic/hwaddr nic/ipv*.address nic/ipv*.address.external
    nic/ipv*.routes* proxy/*`,
  outside: `gpu/* infiniband/* nic/acceleration nic/attached nic/boot.priority nic/connected nic/gvrp nic/io.* nic/ipv*.gateway
    nic/ipv*.host_* nic/ipv*.neighbor_probe nic/limits.* nic/mode nic/mtu nic/name nic/nested nic/network nic/nictype nic/parent nic/pci
    nic/productid nic/queue.* nic/security.* nic/type nic/vendorid nic/vlan* nic/vrf none/* pci/* unix-*/* usb/*`,
  content: 'disk/* tpm/*',
});

/** Whether an instance of this name, made from the original, is a second one of a stack's service. */
export function isCopyOfService(original: Layer & { readonly name: string }, name: string): boolean {
  const described = /^[^/]+\/compose\.\S+ \/1\.0\/instances\/([^?]+)/.exec(original.config[APPLY_KEYS.set] ?? '')?.[1];
  return described !== undefined && name !== described && name !== original.name;
}

const filtered = <T>(map: Readonly<Record<string, T>>, isKept: (key: string, value: T) => boolean): Record<string, T> =>
  Object.fromEntries(Object.entries(map).filter(([key, value]) => isKept(key, value)));

/** Leaves out the names, addresses, ports and namespaces that the copy has in common with its original. Other values are the user's. */
export function withoutIdentity(copy: Layer, original: Layer): Layer {
  const devices = Object.entries(copy.devices).flatMap(([name, device]) => {
    const isShared = (option: string, value: string): boolean =>
      copyRuleOfOption(`${device['type']}/${option}`) === 'identity' && value !== 'none' && value === original.devices[name]?.[option];
    const own = filtered(device, (option, value) => !isShared(option, value));
    if (Object.keys(own).length === 0) return [];
    return [[name, own['type'] === undefined ? device : own] as const];
  });
  return {
    config: filtered(copy.config, (key, value) => copyRuleOfKey(key) !== 'identity' || value !== original.config[key]),
    devices: Object.fromEntries(devices),
  };
}
