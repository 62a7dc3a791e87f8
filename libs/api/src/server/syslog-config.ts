import { parseHostPort } from '@incus/base/host-port.js';

export interface SyslogAddress {
  readonly protocol: 'udp' | 'tcp' | 'tls';
  readonly host: string;
  readonly port: number;
}

const PORTS = { udp: 514, tcp: 514, tls: 6514 } as const;

/** Parses `[udp://|tcp://|tls://]HOST[:PORT]`; Incus also takes `tcp4://` and the like. @returns Undefined for anything else. */
export function parseSyslogAddress(text: string): SyslogAddress | undefined {
  const [, scheme = 'udp', place] = /^(?:(udp|tcp|tls)[46]?:\/\/)?([^/\s]+)$/i.exec(text) ?? [];
  if (place === undefined) return undefined;
  const protocol = scheme.toLowerCase() as SyslogAddress['protocol'];
  const { host, port } = parseHostPort(place, PORTS[protocol]);
  return Number.isInteger(port) && port > 0 && port < 65_536 ? { protocol, host: host || 'localhost', port } : undefined;
}

const STANDARD = ['kern', 'user', 'mail', 'daemon', 'auth', 'syslog', 'lpr', 'news', 'uucp', 'cron', 'authpriv', 'ftp'];

/** Numbers of RFC 5424, by name. `security` is the old name of `auth`. */
export const SYSLOG_FACILITIES: ReadonlyMap<string, number> = new Map([
  ...STANDARD.map((name, number) => [name, number] as const),
  ['security', 4],
  ...Array.from({ length: 8 }, (_, index) => [`local${index}`, 16 + index] as const),
]);

/** @returns Undefined for an unknown name. */
export const syslogFacility = (name: string): number | undefined => SYSLOG_FACILITIES.get(name.trim().toLowerCase() || 'daemon');
