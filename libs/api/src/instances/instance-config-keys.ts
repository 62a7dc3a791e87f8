/** Every instance configuration key of 6.0 with a fixed name, and the patterns for the rest. */

import { LAST_STATE } from './autostart.js';
import { expiryError } from '../values/expiry.js';
import { isTrue, parseInteger, quote } from '../values/go-text.js';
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
  isPossibleCpuSet,
  isPriority,
  isSize,
  isUint32,
  isUuid,
  listOf,
  oneLine,
  oneOf,
  optional,
} from '../values/value-checks.js';
import { HEALTH_CHECK_RULES, IMAGE_CHECK_PREFIX } from './health-check.js';
import { replicationIntervalError, replicationMaxAgeError, replicationMembersError } from './replication-config.js';
import { credentialError, isSystemdCredentialKey } from './systemd-credentials.js';
import { LAST_PCIE_PORT, VM_HARDWARE, VM_HARDWARE_KEY } from './vm-hardware.js';
import { BACKUP_RULES, INSTANCE_BACKUP_RULES } from '../values/backup-keys.js';
import { OCI_RULES } from './oci-config.js';
import { OCI_NETWORK_RULES } from './oci-network.js';
import { OCI_PROCESS_RULES } from './oci-process.js';
import { EXIT_STATUS_KEY, RESTART_POLICY_KEY, restartPolicyError } from './restart-policy.js';
import { byOwnRule, freeForm, guarded, type KeyRule, type KeyRules, ruleIn, safe, secret } from '../values/key-rules.js';
import { naming } from '../values/key-references.js';
import {
  CPU_WEIGHT,
  INTERCEPTION,
  LOW_LEVEL,
  LOW_LEVEL_CONTAINER,
  LOW_LEVEL_VM,
  lowLevelUnless,
  NESTING,
  NVIDIA,
  onlyDenies,
  PRIVILEGE,
  VOLATILE,
} from './instance-guards.js';
import { GRANTS_KEY } from '../ingress/domains.js';
import { optionOfKey, ROUTES_KEY, routesError } from '../ingress/route-config.js';
import { ROUTE_OPTIONS } from '../ingress/route-options.js';
import { LIFETIME_KEYS, lifetimeError, NEVER } from './lifetime.js';
import { EGRESS_KEY, egressListError } from './egress-config.js';

export interface InstanceConfigKey {
  /** Which instances have it. Profiles may set all of them. */
  readonly appliesTo: 'any' | 'container' | 'virtual-machine';
  /** Takes effect on a running container; else at the next start. */
  readonly isLive: boolean;
  readonly check: KeyRule;
  /** The value is a document whose syntax the daemon checks with its parser. */
  readonly document: 'yaml' | 'user-data' | undefined;
}

type Options = Partial<Pick<InstanceConfigKey, 'isLive' | 'document'>>;

const define = (appliesTo: InstanceConfigKey['appliesTo'], check: KeyRule, options: Options): InstanceConfigKey => ({
  appliesTo,
  check,
  isLive: options.isLive ?? false,
  document: options.document,
});
const any = (check: KeyRule, options: Options = {}): InstanceConfigKey => define('any', check, options);
const container = (check: KeyRule, options: Options = {}): InstanceConfigKey => define('container', check, options);
const vm = (check: KeyRule, options: Options = {}): InstanceConfigKey => define('virtual-machine', check, options);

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

/** What Incus 7.0 records about an instance, and sends along when it moves one here. Nothing here reads them. */
export const STOCK_VOLATILE_KEYS = [
  'volatile.last_state.agent',
  'volatile.selinux.context',
  'volatile.vm.boot_state',
  'volatile.vm.hotplug.memory',
  'volatile.vm.needs_reset',
  'volatile.vm.rtc_adjustment',
  'volatile.vm.rtc_offset',
];

export const INSTANCE_CONFIG_KEYS: Readonly<Record<string, InstanceConfigKey>> = {
  // Any type.
  'boot.autorestart': any(safe(optional(isBool))),
  [RESTART_POLICY_KEY]: container(safe(optional(restartPolicyError)), { isLive: true }),
  'boot.autostart': any(safe(optional((value) => (value === LAST_STATE ? undefined : isBool(value))))),
  'boot.autostart.delay': any(safe(optional(isInt64))),
  'boot.autostart.priority': any(safe(optional(isInt64))),
  'boot.stop.priority': any(safe(optional(isInt64))),
  'boot.host_shutdown_action': any(guarded(LOW_LEVEL, optional(oneOf('stop', 'force-stop', 'stateful-stop'))), { isLive: true }),
  'boot.host_shutdown_timeout': any(guarded(LOW_LEVEL, optional(isInt64)), { isLive: true }),
  'cloud-init.network-config': any(secret(anything), { document: 'yaml' }),
  'cloud-init.user-data': any(secret(anything), { document: 'user-data' }),
  'cloud-init.vendor-data': any(secret(anything), { document: 'user-data' }),
  'cluster.evacuate': any(
    safe(optional(oneOf('auto', 'migrate', 'live-migrate', 'refresh-migrate', 'stop', 'stateful-stop', 'force-stop'))),
  ),
  [LIFETIME_KEYS.duration]: any(safe(optional((value) => (value === NEVER ? undefined : lifetimeError(value)))), { isLive: true }),
  [LIFETIME_KEYS.wantedAction]: any(safe(optional(oneOf('stop', 'delete'))), { isLive: true }),
  // The server ignores the values that a client sends for these.
  [LIFETIME_KEYS.deadline]: any(safe(anything)),
  [LIFETIME_KEYS.action]: any(safe(anything)),
  [LIFETIME_KEYS.limit]: any(safe(anything)),
  [LIFETIME_KEYS.expired]: any(safe(anything)),
  [LIFETIME_KEYS.holder]: any(safe(anything)),
  'limits.cpu': any(safe(optional(isCpuLimit)), { isLive: true }),
  'limits.cpu.nodes': any(safe(optional(either(isPossibleCpuSet, oneOf('0', 'balanced')))), { isLive: true }),
  'limits.disk.priority': any(safe(optional(isPriority)), { isLive: true }),
  'limits.memory': any(safe(memoryLimit), { isLive: true }),
  'limits.memory.oom_priority': any(guarded(LOW_LEVEL, optional(inRange(-1000, 1000))), { isLive: true }),
  'migration.stateful': any(safe(optional(isBool))),
  'raw.apparmor': any(guarded(LOW_LEVEL, anything, 'free-form'), { isLive: true }),
  'raw.idmap': any(guarded(LOW_LEVEL, rawIdmapError, 'free-form')),
  'security.guestapi': any(safe(optional(isBool))),
  'security.nesting': any(guarded(NESTING, optional(isBool)), { isLive: true }),
  'security.protection.delete': any(safe(optional(isBool)), { isLive: true }),
  'security.protection.start': any(safe(optional(isBool)), { isLive: true }),
  ...Object.fromEntries(Object.entries({ ...BACKUP_RULES, ...INSTANCE_BACKUP_RULES }).map(([key, check]) => [key, any(check)])),
  ...Object.fromEntries(Object.entries(HEALTH_CHECK_RULES).map(([key, check]) => [key, any(check, { isLive: true })])),
  [EGRESS_KEY]: any(safe(egressListError), { isLive: true }),
  [ROUTES_KEY]: any(guarded(byOwnRule(GRANTS_KEY), routesError), { isLive: true }),
  'security.tags': any(safe(optional(securityTags)), { isLive: true }),
  'placement.label': any(safe(optional(isPlacementLabel)), { isLive: true }),
  'placement.policy': any(safe(optional(oneOf('spread', 'together'))), { isLive: true }),
  'placement.scope': any(safe(optional(oneOf('member', 'failure-domain'))), { isLive: true }),
  'placement.enforcement': any(safe(optional(oneOf('preferred', 'required'))), { isLive: true }),
  'replication.members': any(
    guarded(
      byOwnRule('restricted.cluster.groups', 'restricted.cluster.target'),
      naming(replicationMembersError, { kind: 'member', list: true }, { kind: 'group', list: true, prefix: '@' }),
    ),
    {
      isLive: true,
    },
  ),
  'replication.interval': any(safe(replicationIntervalError), { isLive: true }),
  'replication.max_age': any(safe(replicationMaxAgeError), { isLive: true }),
  'snapshots.schedule': any(safe(optional(schedule))),
  'snapshots.schedule.stopped': any(safe(optional(isBool))),
  'snapshots.pattern': any(safe(anything)),
  'snapshots.expiry': any(safe(expiryError)),
  'snapshots.expiry.manual': any(safe(expiryError)),
  'volatile.apply_template': any(safe(anything)),
  'volatile.ingress.refresh': any(safe(anything)),
  'volatile.base_image': any(safe(anything)),
  'volatile.cloud-init.instance-id': any(guarded(VOLATILE, optional(isUuid))),
  'volatile.cluster.group': any(guarded(VOLATILE, naming(anything, { kind: 'group' }))),
  'volatile.cpu.nodes': any(guarded(VOLATILE, optional(either(isCpuSet, oneOf('0', 'balanced'))))),
  'volatile.evacuate.origin': any(guarded(VOLATILE, naming(anything, { kind: 'member' }))),
  'volatile.last_state.power': any(safe(anything)),
  'volatile.last_state.ready': any(guarded(VOLATILE, isBool)),
  'volatile.rebalance.last_move': any(guarded(VOLATILE, optional(isInt64))),
  'volatile.uuid': any(guarded(VOLATILE, optional(isUuid))),
  'volatile.uuid.generation': any(guarded(VOLATILE, optional(isUuid))),

  // Containers.
  'limits.cpu.allowance': container(guarded(CPU_WEIGHT, cpuAllowance), { isLive: true }),
  'limits.cpu.priority': container(safe(optional(isPriority)), { isLive: true }),
  'limits.hugepages.64KB': container(safe(optional(isSize)), { isLive: true }),
  'limits.hugepages.1MB': container(safe(optional(isSize)), { isLive: true }),
  'limits.hugepages.2MB': container(safe(optional(isSize)), { isLive: true }),
  'limits.hugepages.1GB': container(safe(optional(isSize)), { isLive: true }),
  'limits.memory.enforce': container(
    guarded(
      lowLevelUnless((value) => value === 'hard'),
      optional(oneOf('soft', 'hard')),
    ),
    { isLive: true },
  ),
  'limits.memory.swap': container(guarded(LOW_LEVEL_CONTAINER, optional(either(isBool, isSize))), { isLive: true }),
  'limits.memory.swap.priority': container(safe(optional(isPriority)), { isLive: true }),
  'limits.processes': container(safe(optional(isInt64)), { isLive: true }),
  'linux.kernel_modules': container(guarded(LOW_LEVEL_CONTAINER, oneLine), { isLive: true }),
  'migration.incremental.memory': container(safe(optional(isBool)), { isLive: true }),
  'migration.incremental.memory.iterations': container(safe(optional(isUint32)), { isLive: true }),
  'migration.incremental.memory.goal': container(safe(optional(isUint32)), { isLive: true }),
  'nvidia.runtime': container(guarded(NVIDIA, optional(isBool))),
  'nvidia.driver.capabilities': container(guarded(NVIDIA, oneLine)),
  'nvidia.require.cuda': container(guarded(NVIDIA, oneLine)),
  'nvidia.require.driver': container(guarded(NVIDIA, oneLine)),
  ...Object.fromEntries(Object.entries(OCI_NETWORK_RULES).map(([key, check]) => [key, container(check)])),
  ...Object.fromEntries(Object.entries(OCI_RULES).map(([key, check]) => [key, container(check)])),
  ...Object.fromEntries(Object.entries(OCI_PROCESS_RULES).map(([key, check]) => [key, container(check)])),
  'raw.lxc': container(guarded(LOW_LEVEL_CONTAINER, rawLxc, 'free-form')),
  'raw.seccomp': container(guarded(LOW_LEVEL_CONTAINER, anything, 'free-form')),
  'security.bpffs.delegate_attachs': container(guarded(LOW_LEVEL_CONTAINER, optional(listOf(isBpfName)))),
  'security.bpffs.delegate_cmds': container(guarded(LOW_LEVEL_CONTAINER, optional(listOf(isBpfName)))),
  'security.bpffs.delegate_maps': container(guarded(LOW_LEVEL_CONTAINER, optional(listOf(isBpfName)))),
  'security.bpffs.delegate_progs': container(guarded(LOW_LEVEL_CONTAINER, optional(listOf(isBpfName)))),
  'security.bpffs.path': container(guarded(LOW_LEVEL_CONTAINER, optional(isAbsolutePath, oneLine))),
  'security.guestapi.images': container(guarded(LOW_LEVEL_CONTAINER, optional(isBool))),
  'security.idmap.base': container(guarded(LOW_LEVEL_CONTAINER, optional(isUint32))),
  'security.idmap.isolated': container(safe(optional(isBool))),
  'security.idmap.size': container(guarded(LOW_LEVEL_CONTAINER, optional(isUint32))),
  'security.privileged': container(guarded(PRIVILEGE, optional(isBool))),
  'security.protection.shift': container(safe(optional(isBool)), { isLive: true }),
  'security.syscalls.allow': container(guarded(lowLevelUnless(), anything)),
  'security.syscalls.blacklist_default': container(guarded(lowLevelUnless(isTrue), optional(isBool))),
  'security.syscalls.blacklist_compat': container(safe(optional(isBool))),
  'security.syscalls.blacklist': container(guarded(lowLevelUnless(onlyDenies), anything)),
  'security.syscalls.deny_default': container(guarded(lowLevelUnless(isTrue), optional(isBool))),
  'security.syscalls.deny_compat': container(safe(optional(isBool))),
  'security.syscalls.deny': container(guarded(lowLevelUnless(onlyDenies), anything)),
  'security.syscalls.intercept.bpf': container(guarded(INTERCEPTION, optional(isBool))),
  'security.syscalls.intercept.bpf.devices': container(guarded(INTERCEPTION, optional(isBool))),
  'security.syscalls.intercept.mknod': container(guarded(INTERCEPTION, optional(isBool))),
  'security.syscalls.intercept.mount': container(guarded(INTERCEPTION, optional(isBool))),
  'security.syscalls.intercept.mount.allowed': container(guarded(LOW_LEVEL_CONTAINER, anything), { isLive: true }),
  'security.syscalls.intercept.mount.fuse': container(guarded(INTERCEPTION, anything), { isLive: true }),
  'security.syscalls.intercept.mount.shift': container(guarded(LOW_LEVEL_CONTAINER, optional(isBool)), { isLive: true }),
  'security.syscalls.intercept.sched_setscheduler': container(guarded(LOW_LEVEL_CONTAINER, optional(isBool))),
  'security.syscalls.intercept.setxattr': container(guarded(INTERCEPTION, optional(isBool))),
  'security.syscalls.intercept.sysinfo': container(guarded(INTERCEPTION, optional(isBool))),
  'security.syscalls.whitelist': container(guarded(lowLevelUnless(), anything)),
  [EXIT_STATUS_KEY]: container(safe(optional(inRange(0, 255)))),
  'volatile.last_state.idmap': container(guarded(VOLATILE, anything)),
  'volatile.idmap.base': container(guarded(VOLATILE, anything)),
  'volatile.idmap.current': container(guarded(VOLATILE, anything)),
  'volatile.idmap.next': container(guarded(VOLATILE, anything)),

  // Virtual machines.
  ...Object.fromEntries(
    ['pk', 'kek', 'db', 'dbx', 'dbt', 'mok'].map((name) => [`initial.secureboot.${name}`, vm(safe(anything), { isLive: true })]),
  ),
  'limits.memory.hotplug': vm(safe(optional(either(isBool, isSize)))),
  'limits.memory.hugepages': vm(guarded(LOW_LEVEL_VM, optional(isBool))),
  'raw.qemu': vm(guarded(LOW_LEVEL_VM, anything, 'free-form')),
  'raw.qemu.conf': vm(guarded(LOW_LEVEL_VM, anything, 'free-form')),
  'raw.qemu.qmp.early': vm(guarded(LOW_LEVEL_VM, anything, 'free-form')),
  'raw.qemu.qmp.post-start': vm(guarded(LOW_LEVEL_VM, anything, 'free-form')),
  'raw.qemu.qmp.pre-start': vm(guarded(LOW_LEVEL_VM, anything, 'free-form')),
  'raw.qemu.scriptlet': vm(guarded(LOW_LEVEL_VM, anything, 'free-form')),
  'security.agent.metrics': vm(safe(optional(isBool))),
  'security.csm': vm(safe(optional(isBool))),
  'security.iommu': vm(safe(optional(isBool))),
  'security.secureboot': vm(safe(optional(isBool))),
  'security.sev': vm(safe(optional(isBool))),
  'security.sev.policy.es': vm(safe(optional(isBool))),
  'security.sev.session.dh': vm(safe(anything)),
  'security.sev.session.data': vm(safe(anything)),
  [VM_HARDWARE_KEY]: any(guarded(VOLATILE, optional(oneOf(...VM_HARDWARE)))),
  'agent.nic_config': vm(safe(optional(isBool))),
  'volatile.apply_nvram': vm(guarded(VOLATILE, optional(isBool))),
  'volatile.vm.definition': vm(guarded(VOLATILE, anything)),
  ...Object.fromEntries(STOCK_VOLATILE_KEYS.map((key) => [key, any(guarded(VOLATILE, anything))])),
  'volatile.vsock_id': vm(guarded(VOLATILE, optional(isInt64))),
};

const pciePort: Check = (value) =>
  /^\d*$/.test(value) && Number(value) <= LAST_PCIE_PORT
    ? undefined
    : `Invalid port ${quote(value)}: must be a number up to ${LAST_PCIE_PORT}`;

/** Ends of the names of `volatile.<device>.*`. */
const VOLATILE_SUFFIXES: readonly (readonly [string, Check])[] = [
  ['.last_state.ip_addresses', listOf(isIp)],
  ['.io.bus', (value) => (/^\d+$/.test(value) ? pciePort(value) : oneLine(value))],
  ['.host_name', oneLine],
  ['.name', oneLine],
  ...[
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
    '.last_state.vf.trusted',
    '.last_state.vf.vlan',
  ].map((suffix): readonly [string, Check] => [suffix, anything]),
  ['.bus', pciePort],
];

const processLimit: Check = (value) =>
  /^(unlimited|\d+)(:(unlimited|\d+))?$/.test(value)
    ? undefined
    : `Invalid process limit ${quote(value)}: must be a number or "unlimited", or two of them as soft:hard`;

const OWN_LIMIT = safe(optional(processLimit));

/** For a limit of something that the host shares. @param max Linux's usual limit, which needs no permission. */
function sharedLimit(max: number): KeyRule {
  const isUsual = (value: string): boolean => value.split(':').every((part) => Number(part) <= max);
  const reason = `A value above ${max} needs restricted.containers.lowlevel=allow`;
  return guarded({ ...lowLevelUnless(isUsual), reason }, optional(processLimit));
}

const PROCESS_LIMIT = 'limits.kernel.';

/** What Linux can limit a process in, by the names of getrlimit(2). One that LXC does not know would keep the instance from starting. */
export const PROCESS_LIMIT_RULES: KeyRules = {
  as: OWN_LIMIT,
  // The host's handler stores the dumps.
  core: sharedLimit(0),
  cpu: OWN_LIMIT,
  data: OWN_LIMIT,
  fsize: OWN_LIMIT,
  locks: OWN_LIMIT,
  memlock: sharedLimit(8 * 1024 ** 2),
  msgqueue: sharedLimit(819_200),
  nice: sharedLimit(20),
  nofile: OWN_LIMIT,
  nproc: OWN_LIMIT,
  rss: OWN_LIMIT,
  rtprio: sharedLimit(0),
  rttime: OWN_LIMIT,
  sigpending: sharedLimit(65_536),
  stack: OWN_LIMIT,
};

/** Finds a key by name or pattern. */
export function instanceConfigKey(key: string): InstanceConfigKey | undefined {
  if (Object.hasOwn(INSTANCE_CONFIG_KEYS, key)) return INSTANCE_CONFIG_KEYS[key];
  if (key.startsWith('volatile.')) {
    if (key.endsWith('.hwaddr')) return any(safe(oneLine));
    if (key.endsWith('.apply_quota')) return any(safe(anything));
    const check = VOLATILE_SUFFIXES.find(([suffix]) => key.endsWith(suffix))?.[1];
    return check && any(guarded(VOLATILE, check));
  }
  const option = optionOfKey(key)?.option;
  if (option !== undefined) return any((option === 'password' ? secret : safe)(optional(ROUTE_OPTIONS[option].check)), { isLive: true });
  if (key.startsWith('environment.')) return any(secret(environmentValue), { isLive: true });
  // The older names of `cloud-init.*`.
  if (/^user\.(network-config|user-data|vendor-data)$/.test(key)) return any(secret(anything), { isLive: true });
  if (key.startsWith('user.')) return any(freeForm(anything), { isLive: true });
  if (key === `${IMAGE_CHECK_PREFIX}healthcheck.command`) return any(secret(anything));
  if (key.startsWith('image.')) return any(safe(anything));
  if (key.startsWith(PROCESS_LIMIT)) {
    const rule = ruleIn(PROCESS_LIMIT_RULES, key.slice(PROCESS_LIMIT.length));
    return rule && container(rule);
  }
  // LXC sets them inside the user namespace, where the kernel refuses those of the host.
  if (key.startsWith('linux.sysctl.')) return container(safe(oneLine));
  if (key.startsWith('smbios11.')) return vm(secret(anything), { isLive: true });
  if (isSystemdCredentialKey(key))
    return any(
      secret((value) => credentialError(key, value)),
      { isLive: true },
    );
  // The daemon checks their GUIDs and values, with the codecs of the UEFI variables.
  if (/^initial\.nvram(-binary)?\./.test(key)) return vm(safe(anything), { isLive: true });
  return undefined;
}

export const isSecretInstanceKey = (key: string): boolean => instanceConfigKey(key)?.check.secrecy === 'secret';
