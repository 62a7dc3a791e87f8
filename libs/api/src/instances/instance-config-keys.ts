/** Every instance configuration key of 6.0 with a fixed name, and the patterns for the rest. */

import { expiryError } from '../values/expiry.js';
import { parseInteger, quote } from '../values/go-text.js';
import { rawIdmapError } from '../values/raw-idmap.js';
import { scheduleError } from '../values/cron.js';
import { byteSizeError, parseByteSize } from '../values/units.js';
import {
  type Check,
  anything,
  either,
  inRange,
  isAbsolutePath,
  isBool,
  isCpuLimit,
  isCpuSet,
  isInt64,
  isIp,
  isPriority,
  isSize,
  isUint32,
  isUuid,
  listOf,
  oneLine,
  oneOf,
  optional,
} from '../values/value-checks.js';
import { HEALTH_CHECK_RULES } from './health-check.js';
import { replicationIntervalError, replicationMaxAgeError, replicationMembersError } from './replication-config.js';
import { credentialError, isSystemdCredentialKey } from './systemd-credentials.js';
import { LAST_PCIE_PORT, VM_HARDWARE, VM_HARDWARE_KEY } from './vm-hardware.js';
import { BACKUP_RULES, INSTANCE_BACKUP_RULES } from '../values/backup-keys.js';
import { OCI_RULES } from './oci-config.js';

export interface InstanceConfigKey {
  /** Which instances have it. Profiles may set all of them. */
  readonly appliesTo: 'any' | 'container' | 'virtual-machine';
  /** Takes effect on a running container; else at the next start. */
  readonly isLive: boolean;
  readonly check: Check;
  /** The value is a document whose syntax the daemon checks with its parser. */
  readonly document: 'yaml' | 'user-data' | undefined;
}

type Options = Partial<Pick<InstanceConfigKey, 'isLive' | 'document'>>;

const define = (appliesTo: InstanceConfigKey['appliesTo'], check: Check, options: Options): InstanceConfigKey => ({
  appliesTo,
  check,
  isLive: options.isLive ?? false,
  document: options.document,
});
const any = (check: Check, options: Options = {}): InstanceConfigKey => define('any', check, options);
const container = (check: Check, options: Options = {}): InstanceConfigKey => define('container', check, options);
const vm = (check: Check, options: Options = {}): InstanceConfigKey => define('virtual-machine', check, options);

const SCHEDULE_ALIASES = ['@hourly', '@daily', '@midnight', '@weekly', '@monthly', '@annually', '@yearly', '@startup', '@never'];
const schedule: Check = (value) => scheduleError(value, SCHEDULE_ALIASES);

const securityTags: Check = (value) => {
  const bad = value.split(',').find((tag) => !/^[a-z0-9._-]{1,64}$/.test(tag.trim()));
  return bad === undefined
    ? undefined
    : `Invalid tag ${JSON.stringify(bad)}: expected up to 64 lowercase letters, digits, ".", "-" and "_"`;
};

const isPlacementLabel: Check = (value) =>
  /^[A-Za-z0-9][\w.-]{0,62}$/.test(value)
    ? undefined
    : 'Expected up to 63 letters, digits, "-", "_" and ".", beginning with a letter or digit';

/** The kernel knows the names, and checks them at the start. */
const isBpfName: Check = (value) => (/^\w+$/.test(value) ? undefined : 'Must be a name such as "map_create", or "any"');

const memoryLimit: Check = (value) => {
  if (value === '') return undefined;
  if (value.endsWith('%')) {
    const percent = parseInteger(value.slice(0, -1), 'int64', 'ParseInt');
    if (percent.error !== undefined) return percent.error;
    return percent.value === 0n ? "Memory limit can't be 0%" : undefined;
  }
  const error = byteSizeError(value);
  // The short units of QEMU and Kubernetes, such as `4G` and `512Mi`.
  const [, number, unit] = /^(\d+)([KMGT])i?$/i.exec(value) ?? [];
  if (error !== undefined) return unit === undefined ? error : `${error}. Did you mean ${number}${unit.toUpperCase()}iB?`;
  return parseByteSize(value) === 0 ? "Memory limit can't be 0" : undefined;
};

/** The longest period the kernel's scheduler takes. */
const CFS_PERIOD_MS_MAX = 1000;

/** `50%` or `25ms/100ms`. */
const cpuAllowance: Check = (value) => {
  if (value === '') return undefined;
  if (value.endsWith('%')) return parseInteger(value.slice(0, -1), 'int64', 'Atoi').error;
  const slash = value.indexOf('/');
  if (slash < 0) return `Invalid allowance: ${value}`;
  const milliseconds = (text: string): string | undefined =>
    parseInteger(text.endsWith('ms') ? text.slice(0, -2) : text, 'int64', 'Atoi').error;
  const error = milliseconds(value.slice(0, slash)) ?? milliseconds(value.slice(slash + 1));
  if (error !== undefined) return error;
  const [quota = 0, period = 0] = value.split('/').map((text) => Number.parseInt(text, 10));
  // 6.0 takes any number here; the kernel refuses these, while the instance runs or at its next start.
  const isPossible = quota >= 1 && period >= 1 && period <= CFS_PERIOD_MS_MAX;
  return isPossible ? undefined : `Invalid allowance: ${value}`;
};

/** Lines of LXC configuration, except what would take the container away from the daemon. */
const rawLxc: Check = (value) => {
  for (const line of value.split('\n')) {
    const text = line.replace(/^[\t ]+/, '');
    if (text === '' && line === '') continue;
    if (text.startsWith('#')) continue;
    const equals = text.indexOf('=');
    if (equals < 0) return `Invalid raw.lxc line: ${text}`;
    const error = rawLxcKeyError(
      text
        .slice(0, equals)
        .replace(/^[ \t]+|[ \t]+$/g, '')
        .toLowerCase(),
    );
    if (error !== undefined) return error;
  }
  return undefined;
};

function rawLxcKeyError(key: string): string | undefined {
  if (key === 'lxc.logfile' || key === 'lxc.log.file') return 'Setting lxc.logfile is not allowed';
  if (key === 'lxc.syslog' || key === 'lxc.log.syslog') return 'Setting lxc.log.syslog is not allowed';
  if (key === 'lxc.ephemeral') return 'Setting lxc.ephemeral is not allowed';
  if (key.startsWith('lxc.prlimit.')) {
    return 'Process limits should be set via "limits.kernel.[limit name]" and not directly via "lxc.prlimit.[limit name]"';
  }
  if (key.startsWith('lxc.net.') && !/^lxc\.net\.[^.]*\.ipv[46]\.(address|gateway)$/.test(key)) {
    return 'Only interface-specific ipv4/ipv6 lxc.net. keys are allowed';
  }
  return undefined;
}

/** A line break would be a line of its own in the container's configuration. */
const environmentValue: Check = (value) => (/[\n\r\0]/.test(value) ? 'Environment variables cannot contain line breaks' : undefined);

export const INSTANCE_CONFIG_KEYS: Readonly<Record<string, InstanceConfigKey>> = {
  // Any type.
  'boot.autorestart': any(optional(isBool)),
  'boot.autostart': any(optional(isBool)),
  'boot.autostart.delay': any(optional(isInt64)),
  'boot.autostart.priority': any(optional(isInt64)),
  'boot.stop.priority': any(optional(isInt64)),
  'boot.host_shutdown_action': any(optional(oneOf('stop', 'force-stop', 'stateful-stop')), { isLive: true }),
  'boot.host_shutdown_timeout': any(optional(isInt64), { isLive: true }),
  'cloud-init.network-config': any(anything, { document: 'yaml' }),
  'cloud-init.user-data': any(anything, { document: 'user-data' }),
  'cloud-init.vendor-data': any(anything, { document: 'user-data' }),
  'cluster.evacuate': any(optional(oneOf('auto', 'migrate', 'live-migrate', 'refresh-migrate', 'stop', 'stateful-stop', 'force-stop'))),
  'limits.cpu': any(optional(isCpuLimit), { isLive: true }),
  'limits.cpu.nodes': any(optional(either(isCpuSet, oneOf('0', 'balanced'))), { isLive: true }),
  'limits.disk.priority': any(optional(isPriority), { isLive: true }),
  'limits.memory': any(memoryLimit, { isLive: true }),
  'limits.memory.oom_priority': any(optional(inRange(-1000, 1000)), { isLive: true }),
  'migration.stateful': any(optional(isBool)),
  'raw.apparmor': any(anything, { isLive: true }),
  'raw.idmap': any(rawIdmapError),
  'security.guestapi': any(optional(isBool)),
  'security.nesting': any(optional(isBool), { isLive: true }),
  'security.protection.delete': any(optional(isBool), { isLive: true }),
  'security.protection.start': any(optional(isBool), { isLive: true }),
  ...Object.fromEntries(Object.entries({ ...BACKUP_RULES, ...INSTANCE_BACKUP_RULES }).map(([key, check]) => [key, any(check)])),
  ...Object.fromEntries(Object.entries(HEALTH_CHECK_RULES).map(([key, check]) => [key, any(check, { isLive: true })])),
  'security.tags': any(optional(securityTags), { isLive: true }),
  'placement.label': any(optional(isPlacementLabel), { isLive: true }),
  'placement.policy': any(optional(oneOf('spread', 'together')), { isLive: true }),
  'placement.scope': any(optional(oneOf('member', 'failure-domain')), { isLive: true }),
  'placement.enforcement': any(optional(oneOf('preferred', 'required')), { isLive: true }),
  'replication.members': any(replicationMembersError, { isLive: true }),
  'replication.interval': any(replicationIntervalError, { isLive: true }),
  'replication.max_age': any(replicationMaxAgeError, { isLive: true }),
  'snapshots.schedule': any(optional(schedule)),
  'snapshots.schedule.stopped': any(optional(isBool)),
  'snapshots.pattern': any(anything),
  'snapshots.expiry': any(expiryError),
  'snapshots.expiry.manual': any(expiryError),
  'volatile.apply_template': any(anything),
  'volatile.base_image': any(anything),
  'volatile.cloud-init.instance-id': any(optional(isUuid)),
  'volatile.cluster.group': any(anything),
  'volatile.cpu.nodes': any(optional(either(isCpuSet, oneOf('0', 'balanced')))),
  'volatile.evacuate.origin': any(anything),
  'volatile.last_state.power': any(anything),
  'volatile.last_state.ready': any(isBool),
  'volatile.rebalance.last_move': any(optional(isInt64)),
  'volatile.uuid': any(optional(isUuid)),
  'volatile.uuid.generation': any(optional(isUuid)),

  // Containers.
  'limits.cpu.allowance': container(cpuAllowance, { isLive: true }),
  'limits.cpu.priority': container(optional(isPriority), { isLive: true }),
  'limits.hugepages.64KB': container(optional(isSize), { isLive: true }),
  'limits.hugepages.1MB': container(optional(isSize), { isLive: true }),
  'limits.hugepages.2MB': container(optional(isSize), { isLive: true }),
  'limits.hugepages.1GB': container(optional(isSize), { isLive: true }),
  'limits.memory.enforce': container(optional(oneOf('soft', 'hard')), { isLive: true }),
  'limits.memory.swap': container(optional(either(isBool, isSize)), { isLive: true }),
  'limits.memory.swap.priority': container(optional(isPriority), { isLive: true }),
  'limits.processes': container(optional(isInt64), { isLive: true }),
  'linux.kernel_modules': container(oneLine, { isLive: true }),
  'migration.incremental.memory': container(optional(isBool), { isLive: true }),
  'migration.incremental.memory.iterations': container(optional(isUint32), { isLive: true }),
  'migration.incremental.memory.goal': container(optional(isUint32), { isLive: true }),
  'nvidia.runtime': container(optional(isBool)),
  'nvidia.driver.capabilities': container(oneLine),
  'nvidia.require.cuda': container(oneLine),
  'nvidia.require.driver': container(oneLine),
  ...Object.fromEntries(Object.entries(OCI_RULES).map(([key, check]) => [key, container(check)])),
  'raw.lxc': container(rawLxc),
  'raw.seccomp': container(anything),
  'security.bpffs.delegate_attachs': container(optional(listOf(isBpfName))),
  'security.bpffs.delegate_cmds': container(optional(listOf(isBpfName))),
  'security.bpffs.delegate_maps': container(optional(listOf(isBpfName))),
  'security.bpffs.delegate_progs': container(optional(listOf(isBpfName))),
  'security.bpffs.path': container(optional(isAbsolutePath, oneLine)),
  'security.guestapi.images': container(optional(isBool)),
  'security.idmap.base': container(optional(isUint32)),
  'security.idmap.isolated': container(optional(isBool)),
  'security.idmap.size': container(optional(isUint32)),
  'security.privileged': container(optional(isBool)),
  'security.protection.shift': container(optional(isBool), { isLive: true }),
  'security.syscalls.allow': container(anything),
  'security.syscalls.blacklist_default': container(optional(isBool)),
  'security.syscalls.blacklist_compat': container(optional(isBool)),
  'security.syscalls.blacklist': container(anything),
  'security.syscalls.deny_default': container(optional(isBool)),
  'security.syscalls.deny_compat': container(optional(isBool)),
  'security.syscalls.deny': container(anything),
  'security.syscalls.intercept.bpf': container(optional(isBool)),
  'security.syscalls.intercept.bpf.devices': container(optional(isBool)),
  'security.syscalls.intercept.mknod': container(optional(isBool)),
  'security.syscalls.intercept.mount': container(optional(isBool)),
  'security.syscalls.intercept.mount.allowed': container(anything, { isLive: true }),
  'security.syscalls.intercept.mount.fuse': container(anything, { isLive: true }),
  'security.syscalls.intercept.mount.shift': container(optional(isBool), { isLive: true }),
  'security.syscalls.intercept.sched_setscheduler': container(optional(isBool)),
  'security.syscalls.intercept.setxattr': container(optional(isBool)),
  'security.syscalls.intercept.sysinfo': container(optional(isBool)),
  'security.syscalls.whitelist': container(anything),
  'volatile.last_state.idmap': container(anything),
  'volatile.idmap.base': container(anything),
  'volatile.idmap.current': container(anything),
  'volatile.idmap.next': container(anything),

  // Virtual machines.
  ...Object.fromEntries(
    ['pk', 'kek', 'db', 'dbx', 'dbt', 'mok'].map((name) => [`initial.secureboot.${name}`, vm(anything, { isLive: true })]),
  ),
  'limits.memory.hotplug': vm(optional(either(isBool, isSize))),
  'limits.memory.hugepages': vm(optional(isBool)),
  'raw.qemu': vm(anything),
  'raw.qemu.conf': vm(anything),
  'raw.qemu.qmp.early': vm(anything),
  'raw.qemu.qmp.post-start': vm(anything),
  'raw.qemu.qmp.pre-start': vm(anything),
  'raw.qemu.scriptlet': vm(anything),
  'security.agent.metrics': vm(optional(isBool)),
  'security.csm': vm(optional(isBool)),
  'security.iommu': vm(optional(isBool)),
  'security.secureboot': vm(optional(isBool)),
  'security.sev': vm(optional(isBool)),
  'security.sev.policy.es': vm(optional(isBool)),
  'security.sev.session.dh': vm(anything),
  'security.sev.session.data': vm(anything),
  [VM_HARDWARE_KEY]: any(optional(oneOf(...VM_HARDWARE))),
  'agent.nic_config': vm(optional(isBool)),
  'volatile.apply_nvram': vm(optional(isBool)),
  'volatile.vm.definition': vm(anything),
  'volatile.vsock_id': vm(optional(isInt64)),
};

const pciePort: Check = (value) =>
  /^\d*$/.test(value) && Number(value) <= LAST_PCIE_PORT
    ? undefined
    : `Invalid port ${quote(value)}: must be a number up to ${LAST_PCIE_PORT}`;

/** Ends of the names of `volatile.<device>.*`. */
const VOLATILE_SUFFIXES: readonly (readonly [string, Check])[] = [
  ['.last_state.ip_addresses', listOf(isIp)],
  ['.hwaddr', oneLine],
  ['.host_name', oneLine],
  ['.name', oneLine],
  ...[
    '.apply_quota',
    '.ceph_rbd',
    '.mig.uuid',
    '.vgpu.uuid',
    '.last_state.created',
    '.last_state.mtu',
    '.last_state.pci.driver',
    '.last_state.pci.parent',
    '.last_state.usb.bus',
    '.last_state.usb.device',
    '.last_state.vf.id',
    '.last_state.vf.parent',
    '.last_state.vf.spoofcheck',
    '.last_state.vf.vlan',
  ].map((suffix): readonly [string, Check] => [suffix, anything]),
  ['.bus', pciePort],
];

/** What Linux can limit a process in, by the names of getrlimit(2). One that LXC does not know would keep the instance from starting. */
export const PROCESS_LIMITS: readonly string[] =
  'as core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack'.split(' ');
const processLimitKeys: ReadonlySet<string> = new Set(PROCESS_LIMITS.map((name) => `limits.kernel.${name}`));
const processLimit: Check = (value) =>
  /^(unlimited|\d+)(:(unlimited|\d+))?$/.test(value)
    ? undefined
    : `Invalid process limit ${quote(value)}: must be a number or "unlimited", or two of them as soft:hard`;

/** Finds a key by name or pattern. */
export function instanceConfigKey(key: string): InstanceConfigKey | undefined {
  if (Object.hasOwn(INSTANCE_CONFIG_KEYS, key)) return INSTANCE_CONFIG_KEYS[key];
  if (key.startsWith('volatile.')) {
    const check = VOLATILE_SUFFIXES.find(([suffix]) => key.endsWith(suffix))?.[1];
    return check && any(check);
  }
  if (key.startsWith('environment.')) return any(environmentValue, { isLive: true });
  if (key.startsWith('user.')) return any(anything, { isLive: true });
  if (key.startsWith('image.')) return any(anything);
  if (processLimitKeys.has(key)) return container(optional(processLimit));
  if (key.startsWith('linux.sysctl.')) return container(oneLine);
  if (key.startsWith('smbios11.')) return vm(anything, { isLive: true });
  if (isSystemdCredentialKey(key)) return any((value) => credentialError(key, value), { isLive: true });
  // The daemon checks their GUIDs and values, with the codecs of the UEFI variables.
  if (/^initial\.nvram(-binary)?\./.test(key)) return vm(anything, { isLive: true });
  return undefined;
}
