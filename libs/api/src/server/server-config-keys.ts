/** Every server configuration key of 6.0, in the order of its documentation. */

import { splitHostPort } from '@incus/base/host-port.js';
import { loginLifetimeError } from '../access/login-lifetime.js';
import { expiryError } from '../values/expiry.js';
import { parseIp } from '../values/address.js';
import { parseInteger, quote } from '../values/go-text.js';
import { type Check, inRange, isArchitecture, isBool, isIp, isIpv4, listOf, oneLine, oneOf, optional } from '../values/value-checks.js';
import { DEFAULT_MAC_PATTERN, isMacPattern } from '../values/mac-pattern.js';
import { domainsError } from '../ingress/domains.js';
import { optionOfKey, routesError } from '../ingress/route-config.js';
import { ROUTE_OPTIONS, type RouteOptionName } from '../ingress/route-options.js';
import { ingressAddressError, trustedProxiesError } from '../ingress/settings.js';
import { internalNamesError } from '../instances/egress-config.js';

export interface ServerConfigKey {
  readonly type: 'string' | 'bool' | 'int';
  /** `local` keys belong to one member and are not replicated. */
  readonly scope: 'local' | 'global';
  /** Value while unset; empty means none. */
  readonly default: string;
  /** Passwords, tokens, private keys, and URLs that may contain one: shown to administrators only, never logged. */
  readonly sensitive: boolean;
  /** Runs on the default when the key is unset. */
  readonly check: Check;
  /** A host name in the value must resolve on this member, which only the daemon can tell. */
  readonly mustResolve: boolean;
  /** The value is a command line, which must be one this member has. */
  readonly isCompression: boolean;
}

const define = (scope: ServerConfigKey['scope'], options: Partial<ServerConfigKey>): ServerConfigKey => ({
  type: 'string',
  default: '',
  sensitive: false,
  mustResolve: false,
  isCompression: false,
  scope,
  ...options,
  check: options.check ?? (() => undefined),
});
const global = (options: Partial<ServerConfigKey> = {}): ServerConfigKey => define('global', options);
const local = (options: Partial<ServerConfigKey> = {}): ServerConfigKey => define('local', options);

const duration: Check = (value) => expiryError(value);

interface ListenOptions {
  readonly allowsWildcard: boolean;
}

const listenAddress =
  ({ allowsWildcard }: ListenOptions): Check =>
  (value) => {
    const { host, port } = splitHostPort(value);
    if (port !== undefined && !isPort(port)) return `Invalid port ${quote(port)}`;
    if (!isWildcard(host)) return oneLine(value);
    return allowsWildcard ? undefined : "Wildcard addresses aren't allowed";
  };

/** Without one, each address has its own default. */
const isPort = (text: string): boolean => text === '' || (/^\d{1,5}$/.test(text) && Number(text) < 65_536);

const isWildcard = (host: string): boolean => ['', '::', '0.0.0.0'].includes(host);

/** @returns The host a listen address needs resolved, or undefined when it is an address or a wildcard. */
export function hostToResolve(listenAddressText: string): string | undefined {
  const { host } = splitHostPort(listenAddressText);
  if (isWildcard(host) || parseIp(host) !== undefined) return undefined;
  return host;
}

const listener = (): ServerConfigKey => local({ check: optional(listenAddress({ allowsWildcard: true })), mustResolve: true });

const numberWith =
  (notANumber: string, isRight: (value: bigint) => boolean, wrong: string): Check =>
  (value) => {
    const parsed = parseInteger(value, 'int64', 'Atoi');
    if (parsed.error !== undefined) return notANumber;
    return isRight(parsed.value) ? undefined : wrong;
  };

const webAddress: Check = (value) =>
  /^https?:\/\/[^/\s]+/.test(value) ? undefined : 'not an address that begins with http:// or https://';

/** For an address that tenants get to see. */
export const publicWebAddress: Check = (value) =>
  webAddress(value) ?? (/^https?:\/\/[^/]*@/.test(value) ? 'must not contain a user name or password' : undefined);

/** As in the specification Standard Webhooks. */
export const webhookSecret: Check = (value) =>
  /^whsec_[A-Za-z0-9+/]{32,86}={0,2}$/.test(value) ? undefined : 'not "whsec_" and 24 to 64 bytes in Base64';

const domainNames: Check = (value) => {
  const bad = value.split(',').find((name) => !/^(\*\.)?[a-z0-9][a-z0-9-]*(\.[a-z0-9][a-z0-9-]*)*$/i.test(name.trim()));
  return bad === undefined ? undefined : `Invalid domain ${quote(bad)}: expected names such as incus.example.org, separated by commas`;
};

const route = (...more: readonly string[]): ServerConfigKey => global({ check: optional(oneOf('allow', 'deny', 'scriptlet', ...more)) });

const LOG_LEVELS = ['panic', 'fatal', 'error', 'warn', 'warning', 'info', 'debug', 'trace'];
const logLevel: Check = (value) =>
  value === '' || LOG_LEVELS.includes(value.toLowerCase()) ? undefined : `not a valid logrus Level: ${quote(value)}`;

const KEYS = {
  'acme.agree_tos': global({ type: 'bool', default: 'false' }),
  'acme.ca_url': global({ default: 'https://acme-v02.api.letsencrypt.org/directory' }),
  'acme.challenge': global({ default: 'HTTP-01', check: optional(oneOf('DNS-01', 'HTTP-01')) }),
  'acme.domain': global({ check: optional(domainNames) }),
  'acme.eab.hmac': global({ sensitive: true }),
  'acme.eab.kid': global(),
  'acme.email': global(),
  'acme.http.port': global({ default: ':80', check: optional(listenAddress({ allowsWildcard: true })), mustResolve: true }),
  'acme.provider': global(),
  'acme.provider.environment': global({ sensitive: true }),
  'acme.provider.resolvers': global(),

  'audit.max_records': global({ type: 'int', default: '1000000', check: optional(inRange(0, 1_000_000_000)) }),
  'audit.retention': global({ default: '90d', check: duration }),
  'audit.webhook.secret': global({ sensitive: true, check: optional(webhookSecret) }),
  'audit.webhook.url': global({ sensitive: true, check: optional(webAddress) }),

  'authorization.client.default': route('openfga'),
  'authorization.client.oidc': route('openfga', 'groups'),
  'authorization.client.tls': route('openfga'),
  'authorization.client.tls-restricted': route('openfga', 'tls'),
  'authorization.client.unix': global({
    check: (value) => (value === 'openfga' ? 'OpenFGA for the Unix socket is not implemented' : route().check(value)),
  }),
  'authorization.openfga.api.token': global({ sensitive: true }),
  'authorization.openfga.api.url': global({ sensitive: true, check: optional(webAddress) }),
  'authorization.openfga.store.id': global(),
  'authorization.openfga.tls.identifier': global({ default: 'name', check: optional(oneOf('name', 'fingerprint')) }),
  'authorization.scriptlet': global(),

  'backups.compression_algorithm': global({ default: 'gzip', isCompression: true }),

  'cluster.cold_start_wait': global({ type: 'int', default: '600', check: optional(inRange(0, 31_536_000)) }),
  'cluster.healing_stalled_pools': global({ type: 'bool', default: 'true' }),
  'cluster.healing_threshold': global({ type: 'int', default: '0' }),
  'cluster.https_address': local({ check: optional(listenAddress({ allowsWildcard: false })), mustResolve: true }),
  'cluster.images_minimal_replica': global({
    type: 'int',
    default: '3',
    check: numberWith(
      'Minimal image replica count is not a number',
      (value) => value >= 1n || value === -1n,
      'Invalid value for image replica count',
    ),
  }),
  'cluster.join_token_expiry': global({ default: '3H', check: duration }),
  'cluster.max_standby': global({
    type: 'int',
    default: '2',
    check: numberWith('Value is not a number', (value) => value >= 0n && value <= 5n, 'Value must be between 0 and 5'),
  }),
  'cluster.max_voters': global({
    type: 'int',
    default: '3',
    check: numberWith(
      'Value is not a number',
      (value) => value >= 3n && value % 2n === 1n,
      'Value must be an odd number equal to or higher than 3',
    ),
  }),
  'cluster.offline_threshold': global({
    type: 'int',
    default: '20',
    check: numberWith('Offline threshold is not a number', (value) => value > 1n, "Value must be greater than '1'"),
  }),
  'cluster.rebalance.batch': global({ type: 'int', default: '1' }),
  'cluster.rebalance.cooldown': global({ default: '6H', check: optional(duration) }),
  'cluster.rebalance.interval': global({ type: 'int', default: '0' }),
  'cluster.rebalance.threshold': global({
    type: 'int',
    default: '20',
    check: optional(numberWith('Value is not a number', (value) => value >= 10n && value <= 100n, 'Value must be between 10 and 100')),
  }),
  'cluster.upgrade_finalize': global({ default: 'auto', check: optional(oneOf('auto', 'manual')) }),
  'cluster.watchdog_device': local({
    check: optional((value) => (/^\/dev\/watchdog\d{0,3}$/.test(value) ? undefined : 'Expected /dev/watchdog, or that with a number')),
  }),

  'core.bgp_address': listener(),
  'core.bgp_asn': global({ type: 'int', default: '0', check: optional(inRange(0, 4_294_967_294)) }),
  'core.bgp_routerid': local({ check: optional(isIpv4) }),
  'core.debug_address': listener(),
  'core.dns_address': listener(),
  'core.https_address': listener(),
  'core.https_allowed_credentials': global({ type: 'bool', default: 'false' }),
  'core.https_allowed_headers': global({ check: oneLine }),
  'core.https_allowed_methods': global({ check: oneLine }),
  'core.https_allowed_origin': global({ check: oneLine }),
  'core.https_allowed_websocket_origin': global({ check: oneLine }),
  'core.https_floating_address': global({ check: optional(isIp) }),
  'core.https_trusted_proxy': global({ check: optional(listOf(isIp)) }),
  'core.login_expiry': global({ default: '12H', check: optional(loginLifetimeError) }),
  'core.login_idle_expiry': global({ default: '30d', check: optional(loginLifetimeError) }),
  'core.metrics_address': listener(),
  'core.metrics_authentication': global({ type: 'bool', default: 'true' }),
  'core.proxy_http': global({ sensitive: true, check: oneLine }),
  'core.proxy_https': global({ sensitive: true, check: oneLine }),
  'core.proxy_ignore_hosts': global({ check: oneLine }),
  'core.remote_token_expiry': global({ default: '1d', check: optional(duration) }),
  'core.shutdown_action': global({ default: 'shutdown', check: optional(oneOf('shutdown', 'evacuate')) }),
  'core.shutdown_timeout': global({ type: 'int', default: '5' }),
  'core.storage_buckets_address': listener(),
  'core.syslog_socket': local({ type: 'bool', check: optional(isBool) }),
  'core.trust_ca_certificates': global({ type: 'bool', default: 'false' }),

  'egress.internal_names': global({ check: internalNamesError }),
  'egress.nameservers': global({ check: optional(listOf(isIp)) }),

  'images.auto_update_cached': global({ type: 'bool', default: 'true' }),
  'images.auto_update_interval': global({ type: 'int', default: '6' }),
  'images.catalog_server': global({ default: 'https://images.linuxcontainers.org', check: optional(publicWebAddress) }),
  'images.compression_algorithm': global({ default: 'gzip', isCompression: true }),
  'images.default_architecture': global({ check: optional(isArchitecture) }),
  'images.remote_cache_expiry': global({ type: 'int', default: '10' }),

  'ingress.address': global({ check: optional(ingressAddressError) }),
  'ingress.floating_address': global({ check: optional(isIp) }),
  'ingress.http_port': global({ type: 'int', default: '80', check: optional(inRange(1, 65_535)) }),
  'ingress.https_port': global({ type: 'int', default: '443', check: optional(inRange(1, 65_535)) }),
  'ingress.private_domains': global({ check: optional(domainsError) }),
  'ingress.proxy_protocol': global({ type: 'bool', default: 'false' }),
  'ingress.public_http_port': global({ type: 'int', check: optional(inRange(1, 65_535)) }),
  'ingress.public_https_port': global({ type: 'int', check: optional(inRange(1, 65_535)) }),
  'ingress.routes': global({ check: routesError }),
  'ingress.trusted_proxies': global({ check: trustedProxiesError }),

  'instances.disk.later_mounts': global({ type: 'bool', default: 'false' }),
  'instances.lxcfs.per_instance': global({ type: 'bool', check: optional(isBool) }),
  'instances.nic.host_name': global({ check: optional(oneOf('random', 'mac')) }),
  'instances.placement.scriptlet': global(),
  'instances.tpm.platform_cert': global(),
  'instances.tpm.platform_key': global({ sensitive: true }),

  'loki.api.ca_cert': global(),
  'loki.api.url': global({ sensitive: true, check: optional(webAddress) }),
  'loki.auth.password': global({ sensitive: true }),
  'loki.auth.username': global(),
  'loki.instance': global(),
  'loki.labels': global(),
  'loki.loglevel': global({ default: 'info', check: logLevel }),
  'loki.types': global({ default: 'lifecycle,logging', check: optional(listOf(oneOf('lifecycle', 'logging', 'network-acl'))) }),

  'network.hwaddr_pattern': global({ default: DEFAULT_MAC_PATTERN, check: optional(isMacPattern) }),
  'network.manage_firewalls': global({ type: 'bool', check: optional(isBool) }),
  'network.ovn.ca_cert': global(),
  'network.ovn.client_cert': global(),
  'network.ovn.client_key': global({ sensitive: true }),
  'network.ovn.integration_bridge': global({ default: 'br-int' }),
  'network.ovn.northbound_connection': global({ default: 'unix:/run/ovn/ovnnb_db.sock' }),
  'network.ovs.connection': local({ default: 'unix:/run/openvswitch/db.sock' }),

  'oidc.accept_id_tokens': global({ type: 'bool', default: 'false' }),
  'oidc.audience': global(),
  'oidc.claim': global(),
  'oidc.client.id': global(),
  'oidc.client.secret': global({ sensitive: true }),
  'oidc.groups.claim': global({ default: 'groups' }),
  'oidc.issuer': global(),
  'oidc.scopes': global({ default: 'openid, offline_access' }),

  'openfga.api.token': global({ sensitive: true }),
  'openfga.api.url': global({ sensitive: true, check: optional(webAddress) }),
  'openfga.store.id': global(),

  'operations.retention': global({ default: '7d', check: duration }),

  'storage.backups_volume': local({ check: oneLine }),
  'storage.images_volume': local({ check: oneLine }),
} satisfies Record<string, ServerConfigKey>;

export type ServerConfigKeyName = keyof typeof KEYS;

export const SERVER_CONFIG_KEYS: Readonly<Record<ServerConfigKeyName, ServerConfigKey>> = KEYS;

export const AUTHORIZATION_KEY = 'authorization.scriptlet' satisfies ServerConfigKeyName;

export const isServerConfigKey = (key: string): key is ServerConfigKeyName => Object.hasOwn(KEYS, key);

/** Keys of each target that events are sent to: `logging.NAME.` stands before them. */
export const LOGGING_KEYS: Readonly<Record<string, ServerConfigKey>> = {
  'lifecycle.projects': global(),
  'lifecycle.types': global(),
  'logging.level': global({ default: 'info', check: logLevel }),
  'target.address': global({ sensitive: true, check: oneLine }),
  'target.ca_cert': global(),
  'target.facility': global(),
  'target.instance': global(),
  'target.labels': global(),
  'target.password': global({ sensitive: true }),
  'target.retry': global({ type: 'int' }),
  'target.secret': global({ sensitive: true, check: optional(webhookSecret) }),
  'target.type': global({ check: optional(oneOf('loki', 'syslog', 'webhook')) }),
  'target.username': global(),
  types: global({ default: 'lifecycle,logging', check: optional(listOf(oneOf('lifecycle', 'logging', 'network-acl', 'audit'))) }),
};

/** The key of an option of one of the server's own routes. */
export const routeOptionKey = (option: RouteOptionName): ServerConfigKey =>
  global({
    type: ROUTE_OPTIONS[option].type === 'bool' ? 'bool' : 'string',
    sensitive: option === 'password',
    check: optional(ROUTE_OPTIONS[option].check),
  });

export const isSecretServerKey = (key: string): boolean => serverConfigKey(key)?.sensitive === true;

/** @returns Undefined for `user.*` and for keys that do not exist. */
export function serverConfigKey(key: string): ServerConfigKey | undefined {
  if (isServerConfigKey(key)) return KEYS[key];
  const option = optionOfKey(key)?.option;
  if (option !== undefined) return routeOptionKey(option);
  const [, ofTarget = ''] = /^logging\.[^.]+\.(.+)$/.exec(key) ?? [];
  return Object.hasOwn(LOGGING_KEYS, ofTarget) ? LOGGING_KEYS[ofTarget] : undefined;
}
