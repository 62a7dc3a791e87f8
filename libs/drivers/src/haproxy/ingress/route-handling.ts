/** What the proxy does with the requests of a route beyond forwarding them, and how that is written into its maps. */
import type { BackendProtocol } from '@incus/api/ingress/route-options.js';
import type { SaltedDigest } from '@incus/api/ingress/route-passwords.js';
import { networkAddress, parseCidr, parseIp } from '@incus/api/values/address.js';
import { FLAGS } from './config-words.js';
import type { TargetTrust } from './target-trust.js';

export interface Handling {
  /** `local`: only the server itself. A list has addresses and subnets. */
  readonly visitors: 'any' | 'private' | 'local' | readonly string[];
  readonly users: readonly (SaltedDigest & { readonly name: string })[];
  readonly protocol: BackendProtocol;
  /** For a target outside the cluster that speaks TLS. Its `ca` must have authorities. */
  readonly trust?: TargetTrust;
  /** A URL. Empty: none. */
  readonly redirect: string;
  readonly stripsPath: boolean;
  /** What is stripped or redirected, if that is not the whole path of the route. */
  readonly prefix?: string;
  /** An empty value removes the header. */
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly servesPlain: boolean;
  readonly passthrough: { readonly httpPort: number | undefined; readonly sendsProxy: boolean } | undefined;
}

export const PLAIN_HANDLING: Handling = {
  visitors: 'any',
  users: [],
  protocol: 'http',
  redirect: '',
  stripsPath: false,
  headers: [],
  servesPlain: false,
  passthrough: undefined,
};

const hex = (value: string | Iterable<number>): string =>
  (typeof value === 'string' ? Buffer.from(value) : Buffer.from([...value])).toString('hex').toUpperCase();

/** Each as its first and last address, which the script compares as text. What is no subnet matches nothing. */
export const rangesText = (subnets: readonly string[]): string =>
  subnets
    .map((text) => {
      const address = parseIp(text);
      const network = address === undefined ? parseCidr(text) : { address, prefixLength: 8 * address.bytes.length };
      if (network === undefined) return 'none';
      const { bytes } = networkAddress(network);
      const last = bytes.map((byte, at) => byte | (0xff >> Math.min(8, Math.max(0, network.prefixLength - 8 * at))));
      return `${hex(bytes)}-${hex(last)}`;
    })
    .join();

export const isLocked = ({ visitors, users }: Handling): boolean => visitors !== 'any' || users.length > 0;

/** @param hasLockedPaths Its host has routes with paths, and one of them is locked. */
export function flagsOf(handling: Handling, hasLockedPaths: boolean): string {
  const { visitors, users, redirect, stripsPath, headers, servesPlain, passthrough } = handling;
  const flags: Record<keyof typeof FLAGS, boolean> = {
    passthrough: passthrough !== undefined,
    sendsProxy: passthrough?.sendsProxy === true,
    servesPlain: servesPlain || passthrough?.httpPort !== undefined,
    privateVisitors: visitors === 'private',
    localVisitors: visitors === 'local',
    scripted: hasLockedPaths || typeof visitors !== 'string' || users.length > 0 || redirect !== '' || stripsPath,
    changesRequest: users.length > 0 || stripsPath,
    changesResponse: headers.length > 0 || stripsPath,
  };
  return (Object.keys(FLAGS) as (keyof typeof FLAGS)[]).flatMap((name) => (flags[name] ? FLAGS[name] : [])).join('') || '-';
}

/** Users' text is hexadecimal here, so no character of it means anything to HAProxy. @param path Of the route, or empty. */
export const optionsText = ({ visitors, users, redirect, stripsPath, headers }: Handling, path: string): string =>
  [
    stripsPath || redirect !== '' ? hex(path) : '',
    hex(redirect),
    typeof visitors === 'string' ? '' : rangesText(visitors) || 'none',
    users.map(({ name, salt, digest }) => `${hex(name)}:${hex(salt)}:${hex(digest)}`).join(),
    headers.map(([name, value]) => `${hex(name)}:${hex(value)}`).join(),
  ].join('|');
