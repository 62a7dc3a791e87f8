/** The keys and secrets of each type of target. The manual's page "Notifications" describes them. */
import { X509Certificate } from 'node:crypto';
import { invalid } from '@incus/base/fault.js';
import { splitHostPort } from '@incus/base/host-port.js';
import type { HealthSeverity } from '@incus/api/cluster/health.js';
import { NOTIFICATION_TYPES, type NotificationType } from '@incus/api/cluster/notification-target.js';
import { publicWebAddress, webhookSecret } from '@incus/api/server/server-config-keys.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { type Check, inRange, listOf, oneLine, oneOf, optional, required } from '@incus/api/values/value-checks.js';
import { isGreetingName } from './channels/greeting.js';

type Rules = Readonly<Record<string, Check>>;
interface Settings {
  readonly config: ConfigMap;
  readonly secrets: ConfigMap;
}

const DEFAULT_DELAY_S = 60;

const isMailbox: Check = (value) =>
  /^[^\s\p{C}@<>()[\],;:"\\]+@[\p{L}\p{N}.-]+$/u.test(value) ? undefined : `${quote(value)} is not an address such as ops@example.org`;

const isServer: Check = (value) => {
  const { host, port = '25' } = splitHostPort(value);
  const isPort = /^[1-9]\d{0,4}$/.test(port) && Number(port) < 65_536;
  return /^[\w.:-]+$/.test(host) && isPort ? undefined : 'Expected HOST or HOST:PORT';
};

const isHostName: Check = (value) => (isGreetingName(value) ? undefined : 'Expected a host name, such as one.example.org');

const isUrl: Check = (value) => publicWebAddress(value) ?? oneLine(value) ?? (URL.canParse(value) ? undefined : 'Invalid URL');
const hasTopic: Check = (value) =>
  /\/[\w-]{1,64}$/.test(new URL(value).pathname) ? undefined : 'Expected the URL of a topic, such as https://ntfy.sh/TOPIC';
const isToken: Check = (value) => (/^[!-~]+$/.test(value) ? undefined : 'Expected printable ASCII without spaces');

const isCertificate: Check = (value) => {
  try {
    return void new X509Certificate(value);
  } catch {
    return 'Not a certificate in PEM';
  }
};

const COMMON: Rules = {
  severity: optional(oneOf('warning', 'critical')),
  delay: optional(inRange(1, 86_400)),
  ca_cert: optional(isCertificate),
  username: oneLine,
};
const WEB_SECRETS: Rules = { password: oneLine, token: optional(isToken) };

const RULES: Readonly<Record<NotificationType, { readonly config: Rules; readonly secrets: Rules }>> = {
  email: {
    config: {
      ...COMMON,
      server: required(isServer),
      tls: optional(oneOf('starttls', 'implicit', 'none')),
      helo: optional(isHostName),
      from: required(isMailbox),
      to: required(listOf(isMailbox)),
    },
    secrets: { password: oneLine },
  },
  ntfy: { config: { ...COMMON, url: required(isUrl, hasTopic) }, secrets: WEB_SECRETS },
  webhook: { config: { ...COMMON, url: required(isUrl) }, secrets: { ...WEB_SECRETS, signing_key: optional(webhookSecret) } },
};

/** @throws Fault `invalid` */
export function typeOf(text: string): NotificationType {
  const type = NOTIFICATION_TYPES.find((known) => known === text);
  if (type === undefined) throw invalid(`Invalid type of notification target ${quote(text)}: use ${NOTIFICATION_TYPES.join(', ')}`);
  return type;
}

/** @returns The settings without empty values. @throws Fault `invalid`, which never quotes a secret */
export function checkedSettings(type: NotificationType, given: Settings): Settings {
  const misplaced = Object.keys(given.config).find((key) => Object.hasOwn(RULES[type].secrets, key));
  if (misplaced !== undefined) throw invalid(`${quote(misplaced)} is a secret, not a configuration key`);
  const config = checked(given.config, RULES[type].config, 'key', type);
  const secrets = checked(given.secrets, RULES[type].secrets, 'secret', type);
  if ('username' in config !== 'password' in secrets) throw invalid('The key "username" and the secret "password" need each other');
  if ('password' in secrets && 'token' in secrets) throw invalid('Set either the secret "password" or "token", not both');
  if ('password' in secrets && config['tls'] === 'none')
    throw invalid('A password is not sent without TLS. Set tls to starttls or implicit');
  return { config, secrets };
}

function checked(given: ConfigMap, rules: Rules, noun: string, type: NotificationType): ConfigMap {
  const values = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== ''));
  const unknown = Object.keys(values).find((key) => !Object.hasOwn(rules, key));
  if (unknown !== undefined)
    throw invalid(`Unknown ${noun} ${quote(unknown)}: the type ${type} has ${Object.keys(rules).sort().join(', ')}`);
  for (const [key, check] of Object.entries(rules)) {
    const problem = check(values[key] ?? '');
    if (problem !== undefined) throw invalid(`Invalid value for the ${noun} ${quote(key)}: ${problem}`);
  }
  return values;
}

/** Which findings a target wants. */
export interface Wishes {
  /** The lowest. */
  readonly severity: HealthSeverity;
  /** A finding must last this long, and be gone this long, before the target is told. */
  readonly delayMs: number;
}

export const wishesOf = ({ config }: Pick<Settings, 'config'>): Wishes => ({
  severity: config['severity'] === 'critical' ? 'critical' : 'warning',
  delayMs: Number(config['delay'] ?? DEFAULT_DELAY_S) * 1000,
});
