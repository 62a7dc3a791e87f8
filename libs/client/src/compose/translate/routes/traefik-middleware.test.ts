import { expect, test } from '@jest/globals';
import { translateRoutes } from '../../../../../../test/fixtures/compose-routes.js';

const http = (...labels: string[]): string[] => labels.map((label) => `traefik.http.${label}`);
const translate = (labels: string[], accepted: string[] = [], more = {}) =>
  translateRoutes({ web: { labels, ...more } }, { route_options: true, routes: [{ service: 'web', accepted, manual: [] }] });
/** One router with the middleware `m`. */
const routed = (rule: string, ...middleware: string[]): string[] =>
  http(`routers.web.rule=${rule}`, 'routers.web.middlewares=m@docker', ...middleware.map((label) => `middlewares.${label}`));

const HOST = 'Host(`a.test`)';
const BOTH = 'Host(`a.test`) || Host(`www.a.test`)';
const APP = 'Host(`a.test`) && PathPrefix(`/app/`)';
const LAN = 'ipAllowList.sourceRange=10.0.0.0/8, ::1';
const AUTH = 'basicauth.users=ann:$$apr1$$salt$$hash';
const redirect = (regex: string, replacement: string): string[] => [
  `m.redirectregex.regex=${regex}`,
  `m.redirectregex.replacement=${replacement}`,
];
const TO_APEX = { 'a.test': {}, 'www.a.test': { redirect: 'a.test' } };

test.each<[string, string[], object]>([
  [HOST, [`m.${LAN}`], { 'a.test': { allow: '10.0.0.0/8,::1' } }],
  [APP, ['m.stripprefix.prefixes=/other,/app'], { 'a.test/app': { strip_path: 'true' } }],
  [
    HOST,
    ['stsSeconds=60', 'stsPreload=true', 'frameDeny=true', 'browserXssFilter=false', 'customResponseHeaders.Server='].map(
      (one) => `m.headers.${one}`,
    ),
    { 'a.test': { headers: 'strict-transport-security: max-age=60; preload\nx-frame-options: DENY\nserver:' } },
  ],
  [
    HOST,
    ['m.chain.middlewares=tls,lan', 'tls.redirectscheme.scheme=https', 'lan.ipwhitelist.sourcerange=10.0.0.1'],
    { 'a.test': { allow: '10.0.0.1' } },
  ],
  [BOTH, redirect('^https?://www\\.(.+)', 'https://$${1}'), TO_APEX],
  [BOTH, redirect('^https://(?:www\\.)?a\\.test/(.*)', 'https://a.test/$$1'), TO_APEX],
])('%s with %j is offered with options', async (rule, middleware, options) => {
  const { optionsIfAccepted, warnings } = await translate(routed(rule, ...middleware));
  expect([optionsIfAccepted, warnings]).toEqual([options, '']);
});

test.each<[string[], string]>([
  [[`m.${LAN}`, 'm.ipallowlist.ipstrategy.depth=2'], 'with the option "ipstrategy.depth"'],
  [['m.ipallowlist.sourcerange=any'], 'not a list of addresses'],
  [['m.chain.middlewares=a,b', `a.${LAN}`, 'b.ipallowlist.sourcerange=10.0.0.1'], 'a second list'],
  [['m.chain.middlewares=m,m'], 'middleware "m"'],
  [['m.chain.middlewares=sso@file'], 'middleware "sso@file"'],
  [['m.forwardauth.address=http://sso'], 'middleware "m"'],
  [['m.headers.customrequestheaders.Remote-User='], 'customrequestheaders.remote-user'],
  [['m.headers.customresponseheaders.Content-Length=1'], 'cannot change the header'],
  [['m.stripprefix.prefixes=/app'], 'not the path of its rule'],
  [redirect('^https://a\\.test/admin(.*)', 'https://b.test/$$1'), 'not one redirect of whole hosts'],
  [redirect('^https://a\\.test/(.*)', 'https://b.test/'), 'does not just keep the path'],
  [[`m.${AUTH}`], 'write x-incus: { routes: [{ route: "a.test:80", password: "ann:${PASSWORD}" }] }'],
])('an accepted route is removed if its router gets %j', async (middleware, reason) => {
  const { ifAccepted, warnings } = await translate(routed(HOST, ...middleware), ['a.test']);
  expect([ifAccepted, warnings]).toEqual(['', expect.stringContaining(reason)]);
  expect(warnings).not.toContain('apr1');
});

test('an accepted route follows its labels, and is removed if they protect a part of it', async () => {
  expect((await translate(routed(HOST, `m.${LAN}`), ['a.test'])).options).toEqual({ 'a.test': { allow: '10.0.0.0/8,::1' } });
  const labels = [...routed(APP, `m.${LAN}`), ...http(`routers.all.rule=${HOST}`)];
  expect(await translate(labels, ['a.test'])).toMatchObject({ routes: '', ifAccepted: 'a.test/app:80' });
});

test('an open path below a protected host is offered, and the router for HTTPS gives a route its options', async () => {
  expect((await translate([...routed(HOST, `m.${LAN}`), ...http(`routers.open.rule=${APP}`)])).ifAccepted).toBe('a.test:80,a.test/app:80');
  const labels = [...routed(HOST, 'm.headers.frameDeny=true'), ...http(`routers.z.rule=${HOST}`, 'routers.z.entrypoints=web')];
  expect((await translate(labels)).optionsIfAccepted).toEqual({ 'a.test': { headers: 'x-frame-options: DENY' } });
});

test('a written route gets no warning once it has the protection of its labels', async () => {
  const labels = routed(HOST, 'm.chain.middlewares=a,b', `a.${LAN}`, `b.${AUTH}`);
  const warningsOf = async (options: object) =>
    (await translate(labels, [], { 'x-incus': { routes: { route: 'a.test', ...options } } })).warnings;
  expect(await warningsOf({ allow: 'private' })).toContain('Add the option password');
  expect(await warningsOf({ password: 'ann:a' })).toContain('Add the option allow');
  expect(await warningsOf({ password: 'ann:a', allow: 'private' })).toBe('');
});

test.each([
  ['https', 'a.test:443'],
  ['h2c', 'a.test:80'],
])('a service with the scheme %s is offered as %s', async (backend, ifAccepted) => {
  const result = await translate(http(`routers.web.rule=${HOST}`, `services.x.loadbalancer.server.scheme=${backend}`));
  expect(result).toMatchObject({ ifAccepted, optionsIfAccepted: { 'a.test': { backend } } });
});

test('a TCP router is offered only if it passes TLS through by name, on a public entrypoint', async () => {
  const tcp = (...labels: string[]) =>
    translate(['routers.m.rule=HostSNI(`a.test`)', 'routers.m.tls.passthrough=true', ...labels].map((label) => `traefik.tcp.${label}`));
  const full = await tcp('routers.m.middlewares=l', `middlewares.l.${LAN}`, 'services.m.loadbalancer.proxyProtocol.version=2');
  expect([full.ifAccepted, full.optionsIfAccepted]).toEqual([
    'a.test:443',
    { 'a.test': { allow: '10.0.0.0/8,::1', passthrough: 'true', proxy_protocol: 'true' } },
  ]);
  for (const label of ['tls.passthrough=false', 'rule=HostSNI(`*`)', 'entrypoints=imaps', 'middlewares=other@file'])
    expect((await tcp(`routers.m.${label}`)).ifAccepted).toBe('');
});
