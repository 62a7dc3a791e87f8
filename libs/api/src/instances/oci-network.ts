/** The keys for the names and the network namespace of application containers. */
import { parseIp } from '../values/address.js';
import type { ConfigMap } from '../values/config-map.js';
import { listItems, quote } from '../values/go-text.js';
import { guarded, type KeyRules, safe } from '../values/key-rules.js';
import { type Check, isBool, listOf, optional } from '../values/value-checks.js';
import { lowLevelUnless } from './instance-guards.js';

/** In `oci.hosts`: the address at which the container reaches its host. */
export const HOST_GATEWAY = 'host-gateway';

const INSTANCE_PREFIX = 'instance:';

/** The instance whose network namespace a container shares. */
export const networkOwnerOf = (config: Readonly<ConfigMap>): string | undefined =>
  config['oci.network']?.startsWith(INSTANCE_PREFIX) ? config['oci.network'].slice(INSTANCE_PREFIX.length) : undefined;

export const hostEntries = (value: string | undefined): (readonly [name: string, address: string])[] =>
  listItems(value).map((item) => [item.slice(0, item.indexOf('=')), item.slice(item.indexOf('=') + 1)]);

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

const resolverOption: Check = (value) =>
  /^[a-z][a-z\d_-]*(:\d+)?$/.test(value) ? undefined : `Invalid resolver option ${quote(value)}: use NAME or NAME:NUMBER`;

const sharedNetwork: Check = (value) =>
  /^(host|instance:[a-zA-Z\d-]{1,63})$/.test(value) ? undefined : `Invalid value ${quote(value)}: use "host" or "instance:NAME"`;

export const OCI_NETWORK_RULES: KeyRules = {
  'oci.dns.options': safe(optional(atMost(512, listOf(resolverOption)))),
  'oci.dns.resolver': safe(optional(isBool)),
  'oci.hostname': safe(optional(atMost(64, hostname))),
  'oci.hosts': safe(optional(atMost(16_384, listOf(hostEntry)))),
  'oci.network': guarded(
    lowLevelUnless((value) => value !== 'host'),
    optional(sharedNetwork),
  ),
};
