import { type IpNetwork, isSameAddress, networkAddress, parseCidr, parseIp } from '@incus/api/values/address.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { compileRegex, type LinearRegex } from '@incus/api/filter/linear-regex.js';

/** Fields the server filters by itself. */
const SERVER_FIELDS: ReadonlySet<string> = new Set(
  'architecture config devices ephemeral profiles stateful description created_at name status status_code last_used_at location type project'.split(
    ' ',
  ),
);

export interface SplitFilters {
  readonly server: string[];
  readonly client: string[];
}

/** @param fields Which keys the server understands. Several values and dotted keys are always ours. */
export function splitFilters(filters: readonly string[], fields: ReadonlySet<string> = SERVER_FIELDS): SplitFilters {
  const server: string[] = [];
  const client: string[] = [];
  for (const filter of filters) {
    const at = filter.indexOf('=');
    const key = filter.slice(0, Math.max(at, 0));
    const ours = at < 0 || !fields.has(key) || filter.slice(at + 1).includes(',') || key.includes('.');
    (ours ? client : server).push(filter);
  }
  return { server, client };
}

/** Filters as the server's query language has them. */
export const serverFilter = (filters: readonly string[]): string =>
  filters
    .filter((filter) => filter.includes('='))
    .map((filter) => filter.replace('=', ' eq '))
    .join(' and ');

const patterns = new Map<string, LinearRegex | undefined>();

/** Compiles with Go's syntax, and with anchors unless the text has its own. Undefined if Go would refuse the expression. */
export function pattern(text: string): LinearRegex | undefined {
  if (!patterns.has(text)) patterns.set(text, compileRegex(/[\^$]/.test(text) ? text : `^${text}$`, { ignoreCase: false }));
  return patterns.get(text);
}

/** A filter without `=` is an expression for the name, or its beginning. */
export const matchesName = (filter: string, name: string): boolean => name.startsWith(filter) || pattern(filter)?.test(name) === true;

/** `u.blah` for `user.blah`: each part may be shortened. */
export function abbreviates(short: string, full: string): boolean {
  const shorts = short.split('.');
  const fulls = full.split('.');
  return shorts.length === fulls.length && fulls.every((part, index) => part.startsWith(shorts[index]!));
}

const sameText = (a: string | undefined, b: string): boolean => (a ?? '').toLowerCase() === b.toLowerCase();

type Shorthand = (instance: Instance, state: InstanceState | null, value: string) => boolean;

function inSubnet(text: string, subnet: IpNetwork): boolean {
  const address = parseIp(text);
  return address !== undefined && isSameAddress(networkAddress({ ...subnet, address }), networkAddress(subnet));
}

const byAddress =
  (family: 'inet' | 'inet6'): Shorthand =>
  (_instance, state, value) => {
    const subnet = parseCidr(value);
    const addresses = Object.values(state?.network ?? {}).flatMap((network) => network.addresses ?? []);
    return addresses.some(
      (address) => address.family === family && (address.address === value || (subnet !== undefined && inSubnet(address.address, subnet))),
    );
  };

const SHORTHANDS: Readonly<Record<string, Shorthand>> = {
  type: (instance, _state, value) => sameText(instance.type, value),
  state: (instance, _state, value) => sameText(instance.status, value),
  status: (instance, _state, value) => sameText(instance.status, value),
  architecture: (instance, _state, value) => sameText(instance.architecture, value),
  location: (instance, _state, value) => sameText(instance.location, value),
  ipv4: byAddress('inet'),
  ipv6: byAddress('inet6'),
};

function matchesConfig(instance: Instance, key: string, value: string): boolean {
  const config = instance.expanded_config ?? {};
  const regexp = pattern(value);
  let found = false;
  for (const [name, configured] of Object.entries(config)) {
    if (!abbreviates(key, name)) continue;
    if (regexp === undefined ? configured === value : regexp.test(configured)) {
      found = true;
      break;
    }
    if (regexp === undefined) return false;
  }
  return found || (config[key] ?? '') === value;
}

/**
 * @param initial Before state was fetched: filters by key are passed over, the second pass applies them.
 */
export function matches(filters: readonly string[], instance: Instance, state: InstanceState | null, initial: boolean): boolean {
  return filters.every((filter) => {
    const at = filter.indexOf('=');
    if (at < 0) return matchesName(filter, instance.name);
    if (initial) return true;
    const key = filter.slice(0, at);
    const value = filter.slice(at + 1);
    const shorthand = Object.hasOwn(SHORTHANDS, key.toLowerCase()) ? SHORTHANDS[key.toLowerCase()] : undefined;
    if (shorthand !== undefined && value.split(',').some((one) => shorthand(instance, state, one))) return true;
    return matchesConfig(instance, key, value);
  });
}
