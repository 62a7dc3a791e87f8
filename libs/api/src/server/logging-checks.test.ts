import { expect, test } from '@jest/globals';
import { checkLoggingTargets } from './logging-checks.js';
import { parseSyslogAddress } from './syslog-config.js';

const PEM = '-----BEGIN CERTIFICATE-----';
const target = (type: string, address: string, more: Record<string, string> = {}): Record<string, string> =>
  Object.fromEntries(Object.entries({ type, address, ...more }).map(([key, value]) => [`logging.t.target.${key}`, value]));

test.each([
  [target('syslog', 'relp://host'), 'must be HOST[:PORT]'],
  [target('syslog', 'host:99999'), 'must be HOST[:PORT]'],
  [target('syslog', 'host', { facility: 'local8' }), 'unknown facility "local8"'],
  [target('syslog', 'tcp://host', { ca_cert: PEM }), 'needs an address that begins with tls://'],
  [target('syslog', 'host', { password: 'x' }), 'target.password has no effect'],
  [target('loki', 'loki:3100'), 'must begin with http://'],
  [target('loki', 'https://loki', { secret: 'x' }), 'target.secret has no effect'],
  [target('loki', 'https://loki', { ca_cert: '/etc/ca.crt' }), 'must be the PEM text'],
  [target('webhook', 'https://hook', { retry: '-1' }), 'must not be negative'],
])('%j is refused, unless it is stored already', (config, reason) => {
  expect(() => checkLoggingTargets({}, config)).toThrow(reason);
  expect(() => checkLoggingTargets(config, { ...config, 'logging.t.types': 'lifecycle' })).not.toThrow();
});

test.each([
  ['host', { protocol: 'udp', host: 'host', port: 514 }],
  ['tcp6://[fd00::1]:601', { protocol: 'tcp', host: 'fd00::1', port: 601 }],
  ['TLS://host', { protocol: 'tls', host: 'host', port: 6514 }],
])('the syslog address %s is accepted', (address, parsed) => {
  expect(parseSyslogAddress(address)).toEqual(parsed);
  expect(() => checkLoggingTargets({}, target('syslog', address, { facility: 'security' }))).not.toThrow();
});
