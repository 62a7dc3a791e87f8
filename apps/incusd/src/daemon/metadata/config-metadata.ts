import { GROUP_CONFIG_TEXTS } from '@incus/api/cluster/cluster-group-config.js';
import { DEVICE_KINDS, type DeviceKind } from '@incus/api/devices/device-kinds.js';
import { supportedKinds, unsupportedOptions } from '../../instances/devices/device-rules.js';
import {
  INSTANCE_CONFIG_KEYS,
  type InstanceConfigKey,
  instanceConfigKey,
  PROCESS_LIMIT_RULES,
} from '@incus/api/instances/instance-config-keys.js';
import { INSTANCE_CONFIG_TEXTS, INSTANCE_PATTERN_TEXTS, PROCESS_LIMIT_TEXTS } from '@incus/api/instances/instance-config-texts.js';
import { type KeyTexts, typeAccepted } from '@incus/api/values/key-text.js';
import type { MetadataConfig, MetadataConfigKey, MetadataConfiguration } from '@incus/api/server/metadata.js';
import { LOGGING_KEYS, routeOptionKey, SERVER_CONFIG_KEYS, type ServerConfigKey } from '@incus/api/server/server-config-keys.js';
import { LOGGING_TEXTS, SERVER_CONFIG_TEXTS } from '@incus/api/server/server-config-texts.js';
import { anything, type Check, isSize } from '@incus/api/values/value-checks.js';
import { networkTypes } from '@incus/drivers/network/registry.js';
import { BUCKET_RULES, CUSTOM_VOLUME_RULES, POOL_RULES, presets } from '@incus/drivers/storage/config/volume-config.js';
import { POOL_TEXTS, VOLUME_TEXTS } from '@incus/drivers/storage/config/volume-texts.js';
import type { StorageDriverDefinition } from '@incus/drivers/storage/driver.js';
import { STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';
import { MEMBER_CONFIG_CHECKS, MEMBER_CONFIG_TEXTS } from '../../cluster/members/member-config.js';
import { isSupportedKey } from '../../instances/admission/config-checks.js';
import { ZONE_RULES, ZONE_TEXTS } from '../../networks/zones/zone-checks.js';
import { PROJECT_CONFIG_CHECKS } from '../../projects/project-config.js';
import { PROJECT_TEXTS } from '../../projects/project-texts.js';
import { isLiveKey } from '@incus/api/instances/live-keys.js';
import { BACKUP_TEXTS, BUCKET_BACKUP_KEYS } from '@incus/api/values/backup-keys.js';
import { freeForm, type KeyRule } from '@incus/api/values/key-rules.js';
import { optionKey } from '@incus/api/ingress/route-config.js';
import { ROUTE_OPTION_NAMES, type RouteOptionName, routeOptionText } from '@incus/api/ingress/route-options.js';
import { formOf } from './key-forms.js';
import { isPolicyKey } from '@incus/api/instances/key-roles.js';

/** Only administrators set the keys that have a bare check: those of the server, the cluster and projects. */
type Checks = Readonly<Record<string, Check & Partial<Pick<KeyRule, 'guard' | 'secrecy'>>>>;
type Facts = Partial<MetadataConfigKey>;

const USER_KEYS: KeyTexts = { 'user.*': ['Free-form user data. Lists can be filtered by it.'] };
const USER_CHECKS: Checks = { 'user.*': freeForm(anything) };

/**
 * Describes every configuration key that works, from the tables that judge values and the texts beside them.
 * @throws Error for a key without a text: `npm run gen` and a test ask for all of them.
 */
export function configurationMetadata(): MetadataConfiguration {
  const configs: MetadataConfig = {
    cluster: grouped(() => 'cluster', described({ ...MEMBER_CONFIG_CHECKS, ...USER_CHECKS }, { ...MEMBER_CONFIG_TEXTS, ...USER_KEYS })),
    cluster_group: grouped(() => 'common', clusterGroup()),
    devices: Object.fromEntries(
      (Object.keys(DEVICE_KINDS) as DeviceKind[])
        .filter((kind) => kind !== 'none' && instanceTypesOf(kind).length > 0)
        .map((kind) => [DEVICE_NAMES[kind] ?? kind, { keys: device(kind) }]),
    ),
    instance: grouped(instanceGroup, instance()),
    kernel: grouped(() => 'limits', kernelLimits()),
    ...networks(),
    network_zone: grouped(() => 'common', zone()),
    project: grouped(
      projectGroup,
      described({ ...PROJECT_CONFIG_CHECKS, 'limits.disk.pool.*': isSize, ...USER_CHECKS }, { ...PROJECT_TEXTS, ...USER_KEYS }),
    ),
    server: grouped(serverGroup, server()),
    ...storage(),
  };
  return { configs };
}

type Described = readonly (readonly [name: string, key: MetadataConfigKey])[];

/** @param more What only some tables know. */
function described(checks: Checks, texts: KeyTexts, more: (name: string) => Facts = () => ({})): Described {
  return Object.entries(checks)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([name, check]) => {
      if (!Object.hasOwn(texts, name)) throw new Error(`The configuration key "${name}" has no description`);
      const text = texts[name];
      if (text === undefined) return [];
      const [about, initially] = text;
      const initial = initially === undefined ? {} : { defaultdesc: initially };
      return [
        [
          name,
          inOrder({
            type: typeAccepted(check),
            ...initial,
            ...declared(check),
            ...formOf(name, check),
            ...more(name),
            shortdesc: about,
            longdesc: '',
          }),
        ] as const,
      ];
    });
}

const declared = ({ guard, secrecy = 'plain' }: Checks[string]): Facts => ({
  ...(guard === undefined || guard.judged === 'administrators' ? {} : { x_restricted: [...guard.by] }),
  ...(secrecy === 'plain' ? {} : { x_secrecy: secrecy }),
});

/** All its values are text. */
function clusterGroup(): Described {
  const texts = { ...GROUP_CONFIG_TEXTS, ...USER_KEYS };
  return described(Object.fromEntries(Object.keys(texts).map((name) => [name, anything])), texts);
}

/** The contract has the fields in the order of their names. */
const inOrder = (key: MetadataConfigKey): MetadataConfigKey =>
  Object.fromEntries(Object.entries(key).sort(([a], [b]) => (a < b ? -1 : 1))) as unknown as MetadataConfigKey;

function grouped(groupOf: (name: string) => string, keys: Described): MetadataConfig[string] {
  const groups: MetadataConfig[string] = {};
  for (const [name, key] of keys) (groups[groupOf(name)] ??= { keys: [] }).keys.push({ [name]: key });
  return groups;
}

const firstPart = (name: string): string => name.split('.')[0] ?? '';

const SERVER_GROUPS = new Set(['cluster', 'core', 'images']);
const serverGroup = (name: string): string => (SERVER_GROUPS.has(firstPart(name)) ? firstPart(name) : 'miscellaneous');

function server(): Described {
  const ofTarget = (entry: readonly [string, unknown]): [string, never] => [`logging.NAME.${entry[0]}`, entry[1] as never];
  const ofRoutes = <T>(valueOf: (option: RouteOptionName) => T): [string, T][] =>
    ROUTE_OPTION_NAMES.filter((option) => option !== 'shared').map((option) => [optionKey('NAME', option), valueOf(option)]);
  const definitions: [string, ServerConfigKey][] = [
    ...Object.entries(SERVER_CONFIG_KEYS),
    ...Object.entries(LOGGING_KEYS).map(ofTarget),
    ...ofRoutes(routeOptionKey),
  ];
  const texts = [...Object.entries(SERVER_CONFIG_TEXTS), ...Object.entries(LOGGING_TEXTS).map(ofTarget), ...ofRoutes(routeOptionText)].map(
    ([name, about]) => [name, about === undefined ? undefined : ([about] as const)] as const,
  );
  const facts = new Map(
    definitions.map(([name, { scope, type, default: initial, sensitive }]): [string, Facts] => [
      name,
      {
        scope,
        type: type === 'int' ? 'integer' : type,
        ...(sensitive ? { x_secrecy: 'secret' } : {}),
        ...(initial === '' ? {} : { defaultdesc: `\`${initial}\`` }),
      },
    ]),
  );
  const checks = Object.fromEntries(definitions.map(([name, { check }]) => [name, check]));
  // Without `user.*`: web interfaces show each of these keys as a setting.
  return described(checks, Object.fromEntries(texts), (name) => facts.get(name) ?? {});
}

const INSTANCE_GROUPS: Readonly<Record<string, string>> = {
  boot: 'boot',
  'cloud-init': 'cloud-init',
  limits: 'resource-limits',
  oci: 'oci',
  raw: 'raw',
  security: 'security',
  snapshots: 'snapshots',
  volatile: 'volatile',
};
const instanceGroup = (name: string): string => INSTANCE_GROUPS[firstPart(name)] ?? 'miscellaneous';

/** In the contract's words. */
const conditionFor = (type: InstanceConfigKey['appliesTo']): Facts => (type === 'any' ? {} : { condition: type.replace('-', ' ') });

function instance(): Described {
  const patterns = Object.keys(INSTANCE_PATTERN_TEXTS).map((name) => [name, instanceConfigKey(name.replace('*', 'x'))] as const);
  const definitions = [...Object.entries(INSTANCE_CONFIG_KEYS), ...patterns];
  const facts = new Map(definitions.map(([name, definition]) => [name, definition]));
  const checks = definitions
    .filter(([name]) => isSupportedKey(name))
    .map(([name, definition]) => [name, definition?.check ?? anything] as const);
  return described(Object.fromEntries(checks), { ...INSTANCE_CONFIG_TEXTS, ...INSTANCE_PATTERN_TEXTS }, (name) => ({
    liveupdate: isLiveKey(name.replace('*', 'x')) ? 'yes' : 'no',
    x_role: isPolicyKey(name) ? 'policy' : 'content',
    ...conditionFor(facts.get(name)?.appliesTo ?? 'any'),
  }));
}

const kernelLimits = (): Described =>
  described(
    Object.fromEntries(Object.entries(PROCESS_LIMIT_RULES).map(([name, rule]) => [`limits.kernel.${name}`, rule])),
    PROCESS_LIMIT_TEXTS,
    () => ({
      condition: 'container',
      liveupdate: 'no',
      type: 'string',
    }),
  );

/** As the contract calls them. */
const DEVICE_NAMES: Readonly<Partial<Record<DeviceKind, string>>> = {
  'gpu-mdev': 'gpu_mdev',
  'gpu-physical': 'gpu_physical',
  'gpu-sriov': 'gpu_sriov',
  'infiniband-physical': 'infiniband',
  'infiniband-sriov': 'infiniband',
  'nic-bridged': 'nic_bridged',
  'nic-ipvlan': 'nic_ipvlan',
  'nic-macvlan': 'nic_macvlan',
  'nic-ovn': 'nic_ovn',
  'nic-physical': 'nic_physical',
  'nic-routed': 'nic_routed',
  'nic-sriov': 'nic_sriov',
  'nic-p2p': 'nic_p2p',
};

/** Options that containers accept and do not need. */
const OF_MACHINES = new Set(['boot.priority', 'io.bus', 'io.cache', 'io.name', 'io.threads']);

const instanceTypesOf = (kind: DeviceKind) => (['container', 'virtual-machine'] as const).filter((type) => supportedKinds(type).has(kind));

function device(kind: DeviceKind): MetadataConfig[string][string]['keys'] {
  const types = instanceTypesOf(kind);
  const typesWith = (name: string): readonly string[] => types.filter((type) => unsupportedOptions(type)[kind]?.includes(name) !== true);
  const options = types.flatMap((type) => Object.entries(DEVICE_KINDS[kind].rules(type))).filter(([name]) => typesWith(name).length > 0);
  const more: Checks = kind === 'disk' ? { 'initial.*': anything } : {};
  const condition = (name: string): Facts =>
    conditionFor(typesWith(name).length < types.length || OF_MACHINES.has(name) ? 'virtual-machine' : 'any');
  return described({ ...Object.fromEntries(options), ...more }, DEVICE_KINDS[kind].texts, condition).map(([name, key]) => ({
    [name]: key,
  }));
}

function networks(): MetadataConfig {
  const types = networkTypes().sort((a, b) => (a.name < b.name ? -1 : 1));
  return Object.fromEntries(
    types.map(({ name, keys }) => [
      `network_${name}`,
      grouped(() => 'common', described({ ...keys.checks, ...USER_CHECKS }, { ...keys.texts, ...USER_KEYS })),
    ]),
  );
}

function zone(): Described {
  return described({ ...ZONE_RULES, ...USER_CHECKS }, { ...ZONE_TEXTS, ...USER_KEYS });
}

const PROJECT_GROUPS = new Set(['features', 'limits', 'restricted']);
const projectGroup = (name: string): string => (PROJECT_GROUPS.has(firstPart(name)) ? firstPart(name) : 'specific');

function storage(): MetadataConfig {
  const entities = [...STORAGE_DRIVERS].flatMap(([name, definition]) => [
    [`storage_${name}`, pool(definition)] as const,
    [`storage_bucket_${name}`, bucket()] as const,
    ...(definition.gateway === undefined ? [[`storage_volume_${name}`, volume(definition)] as const] : []),
  ]);
  return Object.fromEntries(entities.sort(([a], [b]) => (a < b ? -1 : 1)));
}

function pool({ poolKeys, volumeKeys }: StorageDriverDefinition): MetadataConfig[string] {
  const presetTexts = Object.entries({ ...VOLUME_TEXTS, ...volumeKeys.texts }).map(([name, text]): [string, KeyTexts[string]] => [
    `volume.${name}`,
    text === undefined ? undefined : [`\`${name}\` for volumes that do not set it.`],
  ]);
  const texts = { ...POOL_TEXTS, ...Object.fromEntries(presetTexts), ...poolKeys.texts, ...USER_KEYS };
  return grouped(() => 'common', described({ ...POOL_RULES, ...poolKeys.rules, ...presets(volumeKeys.rules), ...USER_CHECKS }, texts));
}

function volume({ volumeKeys: { rules, texts } }: StorageDriverDefinition): MetadataConfig[string] {
  return grouped(
    () => 'common',
    described({ ...CUSTOM_VOLUME_RULES, ...rules, ...USER_CHECKS }, { ...VOLUME_TEXTS, ...texts, ...USER_KEYS }),
  );
}

function bucket(): MetadataConfig[string] {
  const texts: KeyTexts = {
    size: ['Quota for the objects and unfinished uploads of the bucket.', 'no limit'],
    ...Object.fromEntries(BUCKET_BACKUP_KEYS.map((key) => [key, BACKUP_TEXTS[key]])),
    ...USER_KEYS,
  };
  return grouped(() => 'common', described({ ...BUCKET_RULES, ...USER_CHECKS }, texts));
}
