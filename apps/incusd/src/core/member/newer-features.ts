import { optionOfKey } from '@incus/api/ingress/route-config.js';
import { NO_PASSWORD } from '@incus/api/ingress/route-passwords.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { CallName } from './internal-calls.js';

/*
 * Everything that a member of an older release would ignore, refuse or misread, each with the schema version of the release that
 * brought it. `version-gate.ts` enforces these lists. An entry can go when `OLDEST_SERVED_SCHEMA` reaches its version.
 */

export interface Configured {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
  /** Of an instance, when `config` is its own. */
  readonly type?: string | undefined;
}

/** Finds the uses of one setting, and names each for an error message. */
type Uses = (object: Configured) => readonly string[];

const key =
  (name: string): Uses =>
  ({ config }) =>
    config[name] ? [name] : [];

export interface NewerLists<Feature extends string> {
  readonly settings: readonly (readonly [uses: Uses, schema: number])[];
  readonly features: Readonly<Record<Feature, number>>;
  readonly calls: Readonly<Partial<Record<CallName, number>>>;
}

/** Release 0.5.0 would read the value as a user without a password. */
const routesWithoutPassword: Uses = ({ config }) =>
  Object.keys(config)
    .filter((key) => optionOfKey(key)?.option === 'password' && config[key] === NO_PASSWORD)
    .map((key) => `${key} to ${NO_PASSWORD}`);

const verifiedTargets: Uses = ({ config }) => Object.keys(config).filter((key) => /^ingress\.routes\..+\.backend_(ca|name)$/.test(key));

const sharedPaths: Uses = ({ devices }) =>
  Object.entries(devices).flatMap(([name, device]) => (device['source.shared'] ? [`source.shared of device ${name}`] : []));

/** Keys, values and device options. Cluster members are not checked against them. */
export const NEWER_SETTINGS: NewerLists<NewerFeature>['settings'] = [
  [routesWithoutPassword, 27],
  [verifiedTargets, 27],
  [sharedPaths, 27],
  [key('ipv4.nat.inbound'), 27],
  [key('ipv6.nat.inbound'), 27],
];

/** Tables, roles, restrictions and certification rules: the code that uses one asks the gate by this name. */
export const NEWER_FEATURES = {
  // Release 0.5.0 refuses every change of a server's configuration that has a pin.
  pinnedTargets: 27,
  // Release 0.5.0 closes no NIC for an update, and does not know the task that confirms it.
  closedNics: 27,
  // Release 0.5.0 leaves the description out of a volume's ETag.
  describedVolumeEtags: 27,
} as const satisfies Readonly<Record<string, number>>;

export type NewerFeature = keyof typeof NEWER_FEATURES;

/** A call changes nothing that other members read, so it needs only the called member to be upgraded. */
export const NEWER_CALLS: NewerLists<NewerFeature>['calls'] = { socketUser: 27 };

export const NEWER: NewerLists<NewerFeature> = { settings: NEWER_SETTINGS, features: NEWER_FEATURES, calls: NEWER_CALLS };
