import { describe, expect, test } from '@jest/globals';
import { translateRoutes as translate } from '../../../../../../test/fixtures/compose-routes.js';

const labelled = (...labels: string[]) => ({ labels: labels.map((label) => `traefik.http.${label}`) });
const PLAIN = 'routers.web.rule=Host(`a.test`)';

describe('x-incus.routes', () => {
  test.each<[string | string[], object, string]>([
    ['${DOMAIN}', {}, 'a.test'],
    ['a.test', { expose: [3000], ports: ['8080:3000', '53:53/udp'] }, 'a.test:3000'],
    [['https://A.test/api/:81', 'b.test:82, c.test:83', '${UNSET:-}'], { expose: [1, 2] }, 'a.test/api:81,b.test:82,c.test:83'],
    [[], labelled(PLAIN), ''],
  ])('%j with %j becomes %j', async (routes, more, expected) => {
    expect(await translate({ web: { 'x-incus': { routes }, ...more } })).toMatchObject({ routes: expected, offers: [], warnings: '' });
  });

  test('is refused for an ambiguous port and an invalid host', async () => {
    const web = { 'x-incus': { routes: 'a.test' } };
    await expect(translate({ web: { ...web, expose: [1, 2] } })).rejects.toThrow('services.web.x-incus.routes: the service has several');
    await expect(translate({ web: { 'x-incus': { routes: 'shop..test' } } })).rejects.toThrow('is not a host name');
  });

  test('warns if it publishes what a middleware protected', async () => {
    const web = { 'x-incus': { routes: 'a.test' }, ...labelled(PLAIN, 'routers.web.middlewares=auth') };
    expect((await translate({ web })).warnings).toContain('a.test is published without the protection');
  });
});

describe('Traefik labels', () => {
  const redirect = ['routers.all.rule=HostRegexp(`.+`)', 'routers.all.entrypoints=web', 'routers.all.middlewares=TLS@docker'];

  test.each([
    [[PLAIN, 'Services.x.loadBalancer.server.port=3000', 'routers.web.tls.certResolver=le'], 'a.test:3000'],
    [['routers.web.rule=Host(`b.test`) || Host(`a.test`) && PathPrefix(`/api/`)'], 'a.test/api:80,b.test:80'],
    [[PLAIN, ...redirect, 'middlewares.tls.redirectScheme.scheme=https'], 'a.test:80'],
    [[PLAIN, 'routers.admin.rule=Host(`b.test`)', 'routers.admin.middlewares=auth'], 'a.test:80'],
  ])('%j are offered, and not published', async (labels, ifAccepted) => {
    expect(await translate({ web: labelled(...labels) })).toMatchObject({ routes: '', ifAccepted });
  });

  test.each([
    ['Routers.WEB.Middlewares=auth@file', 'middleware "auth@file"'],
    ['routers.web.middlewares[0]=auth', 'option "middlewares[0]"'],
    ['routers.web.tls.options=mtls', 'option "tls.options"'],
    ['routers.web.entrypoints=vpn', '"vpn" may be private'],
    ['routers.web.service=api@internal', 'do not define its service'],
    ['services.x.loadbalancer.server.scheme=ftp', 'not HTTP'],
    [`${PLAIN} && ClientIP(\`10.0.0.0/8\`)`, 'its rule is not'],
    [`${PLAIN} && !PathPrefix(\`/admin\`)`, 'its rule is not'],
  ])('with %s are not offered', async (label, reason) => {
    expect(await translate({ web: labelled(PLAIN, label) })).toMatchObject({ ifAccepted: '', warnings: expect.stringContaining(reason) });
  });

  test.each(['Host(`A.test`) && PathPrefix(`/admin`)', 'Path(`/metrics`)', 'HostRegexp(`.+`)', 'Host(`*.test`)', 'broken('])(
    'are not offered if a different service protects %s',
    async (rule) => {
      const other = labelled(`routers.admin.rule=${rule}`, 'routers.admin.middlewares=auth');
      const { ifAccepted, warnings } = await translate({ web: labelled(PLAIN), other });
      expect([ifAccepted, warnings]).toEqual(['', expect.stringContaining('would also publish requests of Traefik router "admin"')]);
    },
  );

  test.each<[object, string]>([
    [{}, 'a.test:80'],
    [{ ports: ['127.0.0.1:443:443'] }, ''],
    [{ command: ['--entrypoints.tls.address=10.0.0.1:443'] }, ''],
    [{ environment: { TRAEFIK_ENTRYPOINTS_TLS_HTTP_MIDDLEWARES: 'auth' } }, ''],
    [{ environment: { TRAEFIK_PROVIDERS_DOCKER_EXPOSEDBYDEFAULT: 'false' } }, ''],
    [{ command: [] }, ''],
    [{ environment: { TRAEFIK_PROVIDERS_DOCKER_CONSTRAINTS: 'Label(`zone`,`public`)' } }, ''],
    [{ environment: { TRAEFIK_ENTRYPOINTS_VPN_ADDRESS: ':8443' } }, 'a.test:80'],
    [{ environment: { TRAEFIK_ENTRYPOINTS_VPN_ADDRESS: ':8443', TRAEFIK_ENTRYPOINTS_VPN_ASDEFAULT: 'true' } }, ''],
    [{ volumes: ['/srv/traefik.yml:/traefik.yml'] }, ''],
    [{ labels: ['traefik.tcp.routers.raw.rule=HostSNI(`a.test`)'] }, ''],
    [{ labels: ['traefik.tcp.routers.ssh.rule=HostSNI(`*`)'] }, 'a.test:80'],
  ])('beside a Traefik with %j offer %j', async (more, ifAccepted) => {
    const traefik = { command: '--api --entryPoints.tls.address :443', ports: ['443:443'], ...more };
    expect(await translate({ web: labelled(PLAIN), traefik })).toMatchObject({ ifAccepted });
  });

  test('share a route only between the containers of one Traefik service', async () => {
    const replica = labelled(PLAIN, 'services.x.loadbalancer.server.port=81');
    expect((await translate({ web: replica, twin: replica })).ifAccepted).toBe('a.test:81 a.test:81');
    expect((await translate({ web: replica, other: labelled(PLAIN) })).ifAccepted).toBe('');
  });

  test('are ignored if they are disabled', async () => {
    const web = labelled(PLAIN);
    expect((await translate({ web: { labels: [...web.labels, 'traefik.enable=False'] } })).offers).toEqual([]);
  });

  test('stay accepted until they get middleware, and a further host is offered again', async () => {
    const layout = { routes: [{ service: 'web', accepted: ['a.test'], manual: ['c.test'] }] };
    expect(await translate({ web: labelled(`${PLAIN} || Host("b.test", "c.test")`) }, layout)).toMatchObject({
      routes: 'a.test:80',
      offers: ['b.test -> s-web:80, from Traefik router "web"'],
    });
    expect((await translate({ web: labelled(PLAIN, 'routers.web.middlewares=auth') }, layout)).routes).toBe('');
  });
});

test('a variable of Coolify is offered once it has a host name', async () => {
  const environment = ['SERVICE_URL_WEB_3000=https://a.test', 'SERVICE_URL_DB=http://db:5432', 'SERVICE_FQDN_API'];
  const { routes, ifAccepted, warnings } = await translate({ web: { environment } });
  expect([routes, ifAccepted, warnings]).toEqual(['', 'a.test:3000', expect.stringContaining('SERVICE_FQDN_API is not offered')]);
});

test.each(['coolify.traefik.middlewares=auth@file', 'traefik.http.middlewares.auth.basicauth.users=a:b', 'caddy_0.basicauth.a=b'])(
  'the hosts in a variable of Coolify are not offered beside the label %s',
  async (label) => {
    const admin = { environment: ['SERVICE_FQDN_ADMIN=b.test,a.test/admin'], labels: [label] };
    const { ifAccepted, warnings } = await translate({ admin, web: labelled(PLAIN) });
    expect([ifAccepted, warnings]).toEqual(['', expect.stringContaining('it has the middleware')]);
  },
);
