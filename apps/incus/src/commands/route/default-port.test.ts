import { expect, test } from '@jest/globals';
import { defaultPort } from './default-port.js';

const ROUTE = { host: 'a.example.com', path: '/', port: 80 };
const portFor = (exposed: string, routes = '') => defaultPort({ 'image.oci.ports': exposed, 'ingress.routes': routes }, ROUTE);

test('a route without a port keeps its own, or takes the HTTP port of the image', () => {
  expect([portFor(''), portFor('22,3000'), portFor('80,9000'), portFor('80', 'a.example.com:81')]).toEqual([80, 3000, 80, 81]);
  expect(() => portFor('9000,9001')).toThrow('exposes the ports 9000, 9001');
});

test('a route that gets TLS leaves port 80, and keeps any other', () => {
  const withTls = (routes: string) => defaultPort({ 'ingress.routes': routes }, { ...ROUTE, options: { passthrough: 'true' } });
  expect(['', 'a.example.com:80', 'a.example.com:8443'].map(withTls)).toEqual([undefined, undefined, 8443]);
});
