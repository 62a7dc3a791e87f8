/** The keys for the names and the network namespace of application containers. */
import { parseIp } from '../values/address.js';
import type { ConfigMap } from '../values/config-map.js';
import { isTrue, listItems, quote } from '../values/go-text.js';
import { guarded, type KeyRules, safe } from '../values/key-rules.js';
import { type Check, isBool, listOf, optional } from '../values/value-checks.js';
import { naming } from '../values/key-references.js';
import { lowLevelUnless } from './instance-guards.js';

/** In `oci.hosts`: the address at which the container reaches its host. */
export const HOST_GATEWAY = 'host-gateway';

const INSTANCE_PREFIX = 'instance:';

/** The instance whose network namespace a container shares. */
export const networkOwnerOf = (config: Readonly<ConfigMap>): string | undefined =>
  config['oci.network']?.startsWith(INSTANCE_PREFIX) ? config['oci.network'].slice(INSTANCE_PREFIX.length) : undefined;

export const hostEntries = (value: string | undefined): (readonly [name: string, address: string])[] =>
  listItems(value).map((item) => [item.slice(0, item.indexOf('=')), item.slice(item.indexOf('=') + 1)]);

/** Why the rest of a container's configuration does not fit its `oci.network`. @param nic The name of one of its NICs, if it has any. */
export function sharedNetworkError(config: Readonly<ConfigMap>, nic: string | undefined): string | undefined {
  const value = config['oci.network'];
  if (!value) return undefined;
  if (nic !== undefined)
    return `A container with oci.network cannot have NIC ${quote(nic)}. Remove it, or hide it with a device of type "none"`;
  const refused =
    value === 'host' ? /^(oci\.dns\.resolver$|linux\.sysctl\.net\.)/ : /^(oci\.(dns\.|hosts$|hostname$)|linux\.sysctl\.net\.)/;
  const isSet = (key: string): boolean => (key === 'oci.dns.resolver' ? isTrue(config[key]) : config[key] !== '');
  const key = Object.keys(config).find((one) => refused.test(one) && isSet(one));
  return key && `${quote(key)} cannot be used with oci.network=${value}, because that network is not the container's own. Unset it`;
}

const atMost =
  (length: number, check: Check): Check =>
  (value) =>
    value.length > length ? `Must have at most ${length} characters` : check(value);

const hostname: Check = (value) =>
  /^\w[\w.-]*$/.test(value) ? undefined : `Invalid host name ${quote(value)}: use letters, digits, "_", "-" and "."`;

const hostEntry: Check = (value) => {
  const [name = '', address = '', ...rest] = value.split('=');
  if (rest.length > 0 || (address !== HOST_GATEWAY && parseIp(address) === undefined))
    return `Invalid entry ${quote(value)}: use NAME=ADDRESS or NAME=${HOST_GATEWAY}`;
  return atMost(253, hostname)(name);
};

const otherName: Check = (value) =>
  /^\w[\w.-]{0,252}=[a-zA-Z\d-]{1,63}$/.test(value) ? undefined : `Invalid entry ${quote(value)}: use NAME=INSTANCE`;

const resolverOption: Check = (value) =>
  /^[a-z][a-z\d_-]*(:\d+)?$/.test(value) ? undefined : `Invalid resolver option ${quote(value)}: use NAME or NAME:NUMBER`;

const sharedNetwork: Check = (value) =>
  /^(host|instance:[a-zA-Z\d-]{1,63})$/.test(value) ? undefined : `Invalid value ${quote(value)}: use "host" or "instance:NAME"`;

export const OCI_NETWORK_RULES: KeyRules = {
  'oci.dns.names': safe(optional(atMost(16_384, listOf(otherName)))),
  'oci.dns.options': safe(optional(atMost(512, listOf(resolverOption)))),
  'oci.dns.resolver': safe(optional(isBool)),
  'oci.hostname': safe(optional(atMost(64, hostname))),
  'oci.hosts': safe(optional(atMost(16_384, listOf(hostEntry)))),
  'oci.network': guarded(
    lowLevelUnless((value) => value !== 'host'),
    naming(optional(sharedNetwork), { kind: 'instance', prefix: INSTANCE_PREFIX }),
  ),
};
