import { expect, test } from '@jest/globals';
import type { StackLayout } from '@incus/api/server/stack.js';
import { translateRoutes } from '../../../../../../test/fixtures/compose-routes.js';

const proxy = { http_port: 80, https_port: 443, addresses: ['::'] };
const translate = (web: object, layout: Partial<StackLayout> = {}) => translateRoutes({ web }, { route_options: true, proxy, ...layout });
const PASSED = { passthrough: 'true' };
const PLAIN = { plain_http: 'true' };
const RULE = 'traefik.http.routers.web.rule=Host(`a.test`)';

test.each<[object, string, object]>([
  [{ ports: ['443:8443', '80:8080', '[::]:80:8080'] }, '*:8443', { '*': { ...PASSED, http_port: '8080' } }],
  [{ ports: ['443:443'] }, '*:443', { '*': PASSED }],
  [{ ports: ['127.0.0.1:443:443'] }, '*:443', { '*': { ...PASSED, allow: '127.0.0.0/8,::1' } }],
  [{ ports: ['192.168.1.2:443:443', '80:80'] }, '*:443,s.localhost:80', { '*': { ...PASSED, allow: 'private' }, 's.localhost': PLAIN }],
  [{ ports: ['80:3000'], environment: { OPENAI_BASE_URL: 'https://api.test' } }, 's.localhost:3000', { 's.localhost': PLAIN }],
  [{ ports: ['80:3000'], environment: { WEB_BASE_URL: 'http://A.test/' } }, 'a.test:3000', { 'a.test': PLAIN }],
  [{ ports: ['80:3000'], labels: [RULE] }, 'a.test:3000', { 'a.test': PLAIN }],
  [
    { ports: ['80:3000'], environment: { DOMAIN: 'a.test' }, labels: [RULE, 'traefik.http.routers.web.middlewares=auth@file'] },
    's.localhost:3000',
    { 's.localhost': PLAIN },
  ],
])('%j is offered as %s', async (web, ifAccepted, options) => {
  const result = await translate(web);
  expect(result).toMatchObject({ routes: '', ifAccepted, portsIfAccepted: [] });
  expect(result.optionsIfAccepted).toEqual(options);
  expect(result.ports).not.toEqual([]);
});

test('an accepted route stays in place of its ports, and other ports stay published', async () => {
  const web = { ports: ['80:80', '443:443', '443:443/udp', '81:81'] };
  const ports = ['udp:0.0.0.0:443', 'tcp:0.0.0.0:81'];
  expect(await translate(web, { routes: [{ service: 'web', accepted: ['*'], manual: [] }] })).toMatchObject({
    routes: '*:443',
    ports,
    offers: [],
  });
  expect(await translate(web, { routes: [{ service: 'web', accepted: [], manual: ['*'] }] })).toMatchObject({
    routes: '',
    ports,
    offers: [],
  });
});

test('the offer says how it differs from the port', async () => {
  expect((await translate({ ports: ['80:80'] })).offers).toEqual([
    expect.stringMatching(/^s\.localhost -> s-web:80 \(plain_http\), from the published port 80\. .* only on the server itself/),
  ]);
});

test.each<Partial<StackLayout>>([
  { proxy: undefined },
  { proxy: { ...proxy, http_port: 8080 } },
  { proxy: { ...proxy, addresses: ['192.0.2.1'] } },
])('a port that the proxy does not have stays published: %j', async (layout) => {
  expect(await translate({ ports: ['127.0.0.1:80:80'] }, layout)).toMatchObject({ offers: [], portsIfAccepted: ['tcp:127.0.0.1:80'] });
});
