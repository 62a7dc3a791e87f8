import { expect, test } from '@jest/globals';
import { translateRoutes } from '../../../../../../test/fixtures/compose-routes.js';

const translate = (routes: unknown, more = {}) => translateRoutes({ web: { 'x-incus': { routes }, ...more } });

test('options are taken as text, lists and maps, and a password stays as it is written', async () => {
  const { routes, options } = await translate([
    'plain.test',
    { route: '${DOMAIN}:3000', allow: ['10.0.0.0/8', '::1, private'], password: 'ann:${PW}', headers: { 'X-A': 'b: c', Server: null } },
    { route: 'b.test/app', password: [{ ann: 'a' }, 'bob:b'], headers: 'X-A: 1\nX-B: 2\n', strip_path: true, plain_http: false },
  ]);
  expect(routes).toBe('plain.test,a.test:3000,b.test/app');
  expect(options).toEqual({
    'plain.test': {},
    'a.test': { allow: '10.0.0.0/8,::1,private', password: 'ann:open sesame', headers: 'X-A: b: c\nServer: ' },
    'b.test/app': { password: 'ann:a\nbob:b', headers: 'X-A: 1\nX-B: 2', strip_path: 'true' },
  });
});

test.each<[object, number[], string]>([
  [{ backend: 'https' }, [], 'a.test'],
  [{ backend: 'https' }, [80], 'a.test:443'],
  [{ backend: 'h2' }, [80, 8443], 'a.test:8443'],
  [{ backend: 'h2c' }, [80], 'a.test:80'],
  [{ passthrough: true }, [25, 80, 443], 'a.test:443'],
  [{ passthrough: true, http_port: 8080 }, [8080, 8443], 'a.test:8443'],
  [{ route: '*' }, [80], '*:443'],
  [{ redirect: 'b.test' }, [1, 2], 'a.test'],
])('a route with %j of a service that exposes %j becomes %s', async (options, expose, expected) => {
  expect((await translate({ route: 'a.test', ...options }, { expose })).routes).toBe(expected);
});

test.each<[object, string]>([
  [{ pasword: 'ann:secret' }, 'routes.pasword: not supported'],
  [{ password: 'secret' }, 'routes.password: Write USER:PASSWORD'],
  [{ password: 'ann:$$apr1$$secret$$secret' }, 'is a hash that routes cannot check'],
  [{ password: '${UNSET:-}' }, 'routes.password: it is empty'],
  [{ password: 'ann:${UNSET:-}' }, 'Write USER:PASSWORD'],
  [{ allow: [] }, 'routes.allow: it is empty'],
  [{ allow: 'lan' }, '"lan" is not an address'],
  [{ passthrough: true, password: 'ann:secret' }, 'cannot be used with passthrough'],
  [{ to: '10.0.0.1' }, 'only a route of the server'],
  [{ route: undefined, allow: 'private' }, 'expected the key "route"'],
])('%j is refused with its line, and without the password', async (options, reason) => {
  const message = await translate({ route: 'a.test', ...options }).then(() => '', String);
  expect(message).toMatch(/compose\.yaml:\d+: services\.web\.x-incus\.routes/);
  expect(message).toContain(reason);
  expect(message).not.toContain('secret');
});
