import { invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalse, isTrue, quote } from '@incus/api/values/go-text.js';
import {
  type Check,
  anything,
  isAbsolutePath,
  isArchitecture,
  isBool,
  isInt64,
  isNetwork,
  isSize,
  isUint32,
  listOf,
  oneOf,
  optional,
} from '@incus/api/values/value-checks.js';
import type { ProjectFeature } from '@incus/db/repositories/projects/projects.repository.js';
import { compressionError } from '@incus/drivers/image/packing/image-pack.js';
import { isMacPattern } from '@incus/api/values/mac-pattern.js';
import { REACH_KEY, reachError, SPOOFING_KEY } from '@incus/api/projects/project-reach.js';
import { PROJECT_REFERENCES } from '@incus/api/projects/project-references.js';
import { badValue, unknownKey } from '@incus/api/values/key-remedies.js';
import { domainsError, GRANTS_KEY } from '@incus/api/ingress/domains.js';
import { lifetimeError, lifetimeMs } from '@incus/api/instances/lifetime.js';
import { EGRESS_KEY, egressCeilingError } from '@incus/api/instances/egress-config.js';
import { KEPT_READY_KEY, keptReadyError } from '@incus/api/instances/instance-run.js';

interface FeatureRules {
  /** Whether new projects have it unless they say otherwise. */
  readonly initial: boolean;
  /** Whether a project that holds something can still get it. */
  readonly enableWhenUsed: boolean;
}

const FEATURES: Readonly<Record<ProjectFeature, FeatureRules>> = {
  images: { initial: true, enableWhenUsed: false },
  profiles: { initial: true, enableWhenUsed: false },
  'storage.volumes': { initial: true, enableWhenUsed: false },
  'storage.buckets': { initial: true, enableWhenUsed: false },
  networks: { initial: false, enableWhenUsed: false },
  'networks.zones': { initial: false, enableWhenUsed: true },
};

const featureOf = (key: string): FeatureRules | undefined =>
  key.startsWith('features.') ? (FEATURES as Readonly<Record<string, FeatureRules>>)[key.slice('features.'.length)] : undefined;

const isCompression: Check = (value) => (value === '' ? undefined : compressionError(value));
/** A URL in this list would never match, and so block its server. */
const isServerName: Check = (value) =>
  URL.canParse(`https://${value}`) && !/[/?#@]/.test(value)
    ? undefined
    : 'Must be a host name such as images.linuxcontainers.org, optionally with a port';
const blockOr = (...words: readonly string[]): Check => optional(oneOf('block', 'allow', ...words));

const LIMITS: Readonly<Record<string, Check>> = {
  'limits.instances': optional(isUint32),
  'limits.containers': optional(isUint32),
  'limits.virtual-machines': optional(isUint32),
  'limits.memory': optional(isSize),
  'limits.processes': optional(isUint32),
  'limits.cpu': optional(isUint32),
  'limits.database': optional(isSize),
  'limits.disk': optional(isSize),
  'limits.networks': optional(isUint32),
  'limits.ports': optional(isUint32),
  'limits.routes': optional(isUint32),
  'limits.snapshots': optional(isUint32),
};

const RESTRICTIONS: Readonly<Record<string, Check>> = {
  'network.hwaddr_pattern': optional(isMacPattern),
  restricted: optional(isBool),
  'restricted.backups': blockOr(),
  'restricted.cluster.target': blockOr(),
  'restricted.containers.interception': optional(oneOf('allow', 'block', 'full')),
  'restricted.containers.nesting': blockOr(),
  'restricted.containers.lowlevel': blockOr(),
  'restricted.containers.privilege': optional(oneOf('allow', 'unprivileged', 'isolated')),
  'restricted.virtual-machines.lowlevel': blockOr(),
  'restricted.virtual-machines.nesting': blockOr(),
  'restricted.devices.unix-char': blockOr(),
  'restricted.devices.unix-block': blockOr(),
  'restricted.devices.unix-hotplug': blockOr(),
  'restricted.devices.infiniband': blockOr(),
  'restricted.devices.gpu': blockOr(),
  'restricted.devices.usb': blockOr(),
  'restricted.devices.pci': blockOr(),
  'restricted.devices.proxy': blockOr('ports'),
  'restricted.devices.nic': blockOr('managed'),
  'restricted.devices.disk': blockOr('managed'),
  'restricted.devices.disk.paths': optional(listOf(isAbsolutePath)),
  'restricted.idmap.uid': anything,
  'restricted.idmap.gid': anything,
  'restricted.images.servers': optional(listOf(isServerName)),
  [GRANTS_KEY]: optional(domainsError),
  'restricted.networks.mesh.listeners': optional(listOf(isNetwork)),
  'restricted.networks.mesh.subnets': optional(listOf(isNetwork)),
  [REACH_KEY]: reachError,
  [SPOOFING_KEY]: blockOr(),
  'restricted.networks.zones': anything,
  'restricted.snapshots': blockOr(),
};

export const PROJECT_CONFIG_CHECKS: Readonly<Record<string, Check>> = {
  'backups.compression_algorithm': isCompression,
  [EGRESS_KEY]: egressCeilingError,
  'images.auto_update_cached': optional(isBool),
  'images.auto_update_interval': optional(isInt64),
  'images.compression_algorithm': isCompression,
  'images.default_architecture': optional(isArchitecture),
  'images.remote_cache_expiry': optional(isInt64),
  'lifetime.action': optional(oneOf('stop', 'delete')),
  'lifetime.default': optional(lifetimeError),
  'lifetime.max': optional(lifetimeError),
  [KEPT_READY_KEY]: keptReadyError,
  ...Object.fromEntries(Object.keys(FEATURES).map((feature) => [`features.${feature}`, optional(isBool)])),
  ...LIMITS,
  ...RESTRICTIONS,
  ...PROJECT_REFERENCES,
};

/** What a new project has where the request says nothing. */
export const withInitialFeatures = (config: ConfigMap): ConfigMap => ({
  ...Object.fromEntries(Object.entries(FEATURES).flatMap(([feature, rules]) => (rules.initial ? [[`features.${feature}`, 'true']] : []))),
  ...config,
});

/**
 * @param pools Names of the storage pools: each has a limit of its own.
 * @throws Fault `invalid`
 */
export function checkProjectConfig(config: ConfigMap, pools: readonly string[]): void {
  const poolLimits = new Set(pools.map((pool) => `limits.disk.pool.${pool}`));
  for (const [key, value] of Object.entries(config).sort(([a], [b]) => (a < b ? -1 : 1))) {
    if (key.startsWith('user.')) continue;
    const check = poolLimits.has(key)
      ? optional(isSize)
      : Object.hasOwn(PROJECT_CONFIG_CHECKS, key)
        ? PROJECT_CONFIG_CHECKS[key]
        : undefined;
    if (check === undefined)
      throw invalid(`Invalid project configuration key ${quote(key)}`, {
        key,
        ...unknownKey(key, [...Object.keys(PROJECT_CONFIG_CHECKS), ...poolLimits]),
      });
    const error = check(value);
    if (error !== undefined)
      throw invalid(`Invalid project configuration key ${quote(key)} value: ${error}`, { key, ...badValue(key, error) });
  }
  if ((lifetimeMs(config['lifetime.default'] ?? '') ?? 0) > (lifetimeMs(config['lifetime.max'] ?? '') ?? Infinity))
    throw invalid('lifetime.default cannot be above lifetime.max', badValue('lifetime.default', 'Above lifetime.max'));
  if (isTrue(config['restricted']) && isFalse(config['features.profiles']))
    throw invalid('Projects without their own profiles cannot be restricted');
}

/**
 * Features decide where objects live, so they change only while there are none.
 * @throws Fault `invalid`
 */
export function checkFeatureChange(
  project: { readonly isDefault: boolean; readonly inUse: boolean },
  before: ConfigMap,
  after: ConfigMap,
): void {
  const changed = [...new Set([...Object.keys(before), ...Object.keys(after)])]
    .filter((key) => featureOf(key) !== undefined && before[key] !== after[key])
    .sort();
  if (changed.length === 0) return;
  if (project.isDefault) throw invalid("You can't change the features of the default project");
  if (!project.inUse) return;
  for (const key of changed) {
    if (isTrue(before[key])) throw invalid(`Project feature ${quote(key)} cannot be disabled on non-empty projects`, coded('not-empty'));
    // One that was never said is not `false`: the contract lets it be enabled at any time.
    if (isFalse(before[key]) && featureOf(key)?.enableWhenUsed !== true) {
      throw invalid(`Project feature ${quote(key)} cannot be enabled on non-empty projects`, coded('not-empty'));
    }
  }
}
