import { expect, test } from '@jest/globals';
import { parseProxyAddress, proxyError } from './proxy-device.js';

test.each([
  ['tcp:127.0.0.1:80,90-92', { protocol: 'tcp', host: '127.0.0.1', ports: [80, 90, 91, 92] }],
  ['udp:[::1]:53', { protocol: 'udp', host: '::1', ports: [53] }],
  ['tcp::80', { protocol: 'tcp', host: '', ports: [80] }],
  ['unix:@name:1', { protocol: 'unix', host: '@name:1', ports: [] }],
  ['sctp:1.2.3.4:1', 'Unknown protocol type "sctp"'],
  ['tcp', 'Missing address'],
  ['tcp:1.2.3.4', 'address 1.2.3.4: missing port in address'],
  ['tcp:localhost:80', 'Not an IP address "localhost"'],
  ['tcp:1.2.3.4:80-70', 'Invalid port range "80-70"'],
  ['tcp:1.2.3.4:70000', 'Invalid port number "70000"'],
  ['unix:/a\nb', 'Control characters are not allowed'],
])('%s', (text, expected) => expect(parseProxyAddress(text)).toEqual(expected));

test.each([
  [{ listen: 'tcp:1.1.1.1:80,81', connect: 'tcp:127.0.0.1:1-2' }, undefined],
  [{ listen: 'tcp:1.1.1.1:80-82', connect: 'tcp:127.0.0.1:1-2' }, 'Mismatch between listen port(s) and connect port(s) count'],
  [{ listen: 'tcp:1.1.1.1:80', connect: 'tcp:127.0.0.1:1-2' }, 'Mismatch between listen port(s) and connect port(s) count'],
  [{ listen: 'unix:/x', connect: 'tcp:127.0.0.1:1-2' }, 'Mismatch between listen port(s) and connect port(s) count'],
  [{ listen: 'udp:1.1.1.1:1', connect: 'tcp:127.0.0.1:1' }, 'Proxying from udp to non-udp protocol is not supported'],
  [{ listen: 'unix:@x', connect: 'tcp:127.0.0.1:1', uid: '1' }, /^Only proxy devices for non-abstract unix sockets/],
  [{ listen: 'tcp:1.1.1.1:1', connect: 'unix:/x', proxy_protocol: 'true' }, /^The PROXY header can only be sent to tcp servers/],
  [{ listen: 'tcp:1.1.1.1:1', connect: 'tcp:10.0.0.2:1', nat: 'true' }, undefined],
  [{ listen: 'tcp:1.1.1.1:1', connect: 'tcp:10.0.0.2:1', nat: 'true', bind: 'instance' }, 'Only host-bound proxies can use NAT'],
  [{ listen: 'tcp:1.1.1.1:1', connect: 'udp:10.0.0.2:1', nat: 'true' }, 'Proxying tcp <-> udp is not supported when using NAT'],
  [{ listen: 'tcp:0.0.0.0:1', connect: 'tcp:[fd00::2]:1', nat: 'true' }, 'Cannot mix IP versions between listen and connect in nat mode'],
  [{ listen: 'tcp:1.1.1.1:1', connect: 'tcp:[::]:1', nat: 'true' }, 'Cannot mix IP versions between listen and connect in nat mode'],
])('%j', (device, expected) => {
  const error = proxyError(device as Record<string, string>);
  if (expected instanceof RegExp) expect(error).toMatch(expected);
  else expect(error).toBe(expected);
});
