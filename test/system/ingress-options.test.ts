/** The options of routes in the proxy, through the member of the backend and through a different one. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, readFileSync } from 'node:fs';
import { createServer, type IncomingHttpHeaders, type IncomingMessage, type ServerResponse } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { Agent, createServer as createTlsServer, request, type RequestOptions } from 'node:https';
import { connect, createServer as createTcpServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { afterAll, describe, expect, test } from '@jest/globals';
import type { Target } from '@incus/drivers/haproxy/ingress/route-maps.js';
import { tryRoute } from '@incus/drivers/haproxy/ingress/route-trial.js';
import { type TargetTrust, trustAtFirstUse } from '@incus/drivers/haproxy/ingress/target-trust.js';
import { type BedRoute, bedRouteId, keyPairFor, ProxyBed } from '../fixtures/proxy-bed.js';
import { until } from '../fixtures/until.js';

const [home, other] = [new ProxyBed('127.0.74.1'), new ProxyBed('127.0.74.2')];
const at = (port: number): Target => ({ kind: 'instance', address: '127.0.74.9', port });
const [APP, TLS_APP, AFTER_PROXY_HEADER] = [at(3000), at(3443), at(3444)];
const HOST = 'a.site.test';
const WEBSOCKET = { connection: 'upgrade', upgrade: 'websocket', 'sec-websocket-key': `${'A'.repeat(22)}==` };
const FRONT = '127.0.75.1';

function answer({ url = '', headers }: IncomingMessage, response: ServerResponse): void {
  if (url === '/held') return void app.emit('held', response);
  const location = url.startsWith('/go?') ? { location: url.slice(4) } : {};
  response.writeHead(url === '/broken' ? 502 : 200, { server: 'app', 'x-frame-options': 'DENY', ...location });
  response.end(JSON.stringify({ url, headers }));
}
const app = createServer(answer).listen(APP.port, APP.address);
const tlsApp = createTlsServer(keyPairFor('own'), (_, response) => response.end('by its own TLS')).listen(TLS_APP.port, APP.address);
/** Version 2 of the PROXY protocol has the source of an IPv4 connection at this place. */
const afterProxyHeader = createTcpServer((socket) =>
  socket
    .on('error', () => undefined)
    .once('data', (header: Buffer) => afterProxyHeader.emit('source', header.subarray(16, 20).join('.'), socket.destroy())),
).listen(AFTER_PROXY_HEADER.port, APP.address);

afterAll(async () => {
  await Promise.all([home.dispose(), other.dispose()]);
  for (const server of [app, tlsApp, afterProxyHeader]) server.close();
});

async function serve(...routes: (Partial<BedRoute> & { readonly name?: string })[]): Promise<void> {
  const all = routes.map((route) => ({ name: HOST, targets: [APP], ...route }));
  await Promise.all([home.serve(all), other.serve(all.map((route) => ({ ...route, targets: [home.asMember] })))]);
}

const seenIn = (text: string): { url: string; headers: IncomingHttpHeaders } => JSON.parse(text) as ReturnType<typeof seenIn>;
const from = (localAddress: string): RequestOptions => ({ localAddress });
const salt = Buffer.from('salt');
const ANN = { name: 'änn', salt, digest: createHash('sha256').update('sé:cret').update(salt).digest() };
const AS_ANN = { auth: 'änn:sé:cret' };

describe.each([
  ['the member of the backend', home],
  ['a different member', other],
])('through %s', (_, bed) => {
  const statusOf = async (path: string, options?: RequestOptions): Promise<number> =>
    (await bed.visit(`https://${HOST}${path}`, options)).status;

  test('a list takes only its addresses, whatever a header claims', async () => {
    await serve({ visitors: ['127.0.76.0/25', '127.0.77.7', '2001:db8::/32'] });
    const forged = { ...from('127.0.76.128'), headers: { 'x-forwarded-for': '127.0.77.7', 'x-forwarded-trial': '1' } };
    const statuses = [from('127.0.76.127'), from('127.0.77.7'), from('127.0.77.8'), forged].map((options) => statusOf('/', options));
    expect(await Promise.all(statuses)).toEqual([200, 200, 403, 403]);
  });

  test('a request that a proxy has forwarded is not private, unless a list names that proxy', async () => {
    const forwarded = { ...from('127.0.76.5'), headers: { 'x-forwarded-for': '203.0.113.9' } };
    const statuses: number[][] = [];
    for (const visitors of ['private', 'local', ['127.0.76.0/24'], ['127.0.76.5'], 'any'] as const) {
      await serve({ visitors });
      statuses.push([await statusOf('/', from('127.0.76.5')), await statusOf('/', forwarded)]);
    }
    expect(statuses.join(' ')).toBe('200,403 200,403 200,403 200,200 200,200');
  });

  test('a password is asked for, and the backend does not get it', async () => {
    await serve({ users: [ANN], headers: [['x-own', '1']] });
    expect(await bed.visit(`https://${HOST}/`)).toMatchObject({
      status: 401,
      headers: { 'www-authenticate': expect.stringMatching(/^Basic /), 'x-own': '1' },
    });
    expect(await Promise.all(['änn:wrong', 'bob:sé:cret', 'änn:', ':'].map((auth) => statusOf('/', { auth })))).toEqual([
      401, 401, 401, 401,
    ]);
    expect(seenIn((await bed.visit(`https://${HOST}/`, AS_ANN)).text).headers.authorization).toBeUndefined();
  });

  test('no spelling of a locked path reaches the backend through an open route', async () => {
    await serve({}, { name: `${HOST}/admin`, users: [ANN] }, { name: `${HOST}/admin/public` });
    const tricks = '/ADMIN //admin /%61dmin/x /./admin /admin;a/x /x/../admin /x/%2e%2e/admin /admin%2fx /\\admin /admin%00'.split(' ');
    expect(await Promise.all(tricks.map((path) => statusOf(path)))).toEqual(tricks.map(() => 400));
    expect(await Promise.all(['/admin/x', '/admins', '/A//b', '/admin/public/X'].map((path) => statusOf(path)))).toEqual([
      401, 200, 200, 200,
    ]);
    await serve({ name: '*.site.test' }, { name: `${HOST}/admin`, users: [ANN] });
    expect([await statusOf('/%61dmin'), await statusOf('/other'), await statusOf('/admin', AS_ANN)]).toEqual([400, 200, 200]);
    await serve({ name: '*.site.test', users: [ANN] }, { name: '*.site.test/api' }, { visitors: ['127.0.0.0/8'] });
    expect(await statusOf('/')).toBe(200);
  });

  test('a redirect keeps the rest of the path and the query, and has the headers of its route', async () => {
    const headers = [['strict-transport-security', 'max-age=1']] as const;
    await serve(
      { targets: [], redirect: 'https://b.test', headers },
      { name: `${HOST}/old`, targets: [], redirect: 'http://c.test:81/new' },
    );
    expect(await bed.visit(`https://${HOST}//x?a=%0d`)).toMatchObject({
      status: 308,
      headers: { location: 'https://b.test//x?a=%0d', 'strict-transport-security': 'max-age=1' },
    });
    expect((await bed.visit(`https://${HOST}/old/y`)).headers.location).toBe('http://c.test:81/new/y');
    await serve(
      { targets: [], redirect: 'https://b.test/page.html' },
      { name: 'b.site.test', targets: [], redirect: 'https://b.test/in/' },
    );
    const answers = await Promise.all([`${HOST}/`, 'b.site.test/', 'b.site.test/x'].map((url) => bed.visit(`https://${url}`)));
    expect(answers.map((one) => one.headers.location)).toEqual(['https://b.test/page.html', 'https://b.test/in/', 'https://b.test/in/x']);
  });

  test('a stripped path is gone for the backend, and back in its redirects', async () => {
    await serve({ name: `${HOST}/app`, stripsPath: true });
    const { text } = await bed.visit(`https://${HOST}/app/x/y?q=1`, { headers: { 'x-forwarded-prefix': '/forged' } });
    expect(seenIn(text)).toMatchObject({ url: '/x/y?q=1', headers: { 'x-forwarded-prefix': '/app' } });
    expect(seenIn((await bed.visit(`https://${HOST}/app?q`)).text).url).toBe('/?q');
    expect((await bed.visit(`https://${HOST}/app?q`, { headers: { accept: 'text/html' } })).headers.location).toBe('/app/?q');
    const locations = ['/login', '/app/login', `https://${HOST}/apple`, 'https://b.test/x', '//b.test/x', 'near'];
    const answers = await Promise.all(locations.map((location) => bed.visit(`https://${HOST}/app/go?${location}`)));
    expect(answers.map(({ headers }) => headers.location)).toEqual([
      '/app/login',
      '/app/login',
      `https://${HOST}/app/apple`,
      ...locations.slice(3),
    ]);
  });

  test('headers replace and remove those of the backend, and their text stays text', async () => {
    const odd = `%[src] "\\ ; #|,${'x'.repeat(2_900)}`;
    await serve({
      headers: [
        ['x-frame-options', 'SAMEORIGIN'],
        ['server', ''],
        ['x-odd', odd],
      ],
    });
    const { headers } = await bed.visit(`https://${HOST}/`);
    expect([headers['x-frame-options'], headers['server'], headers['x-odd']]).toEqual(['SAMEORIGIN', undefined, odd]);
  });

  test('plain HTTP is served only where a route asks for it', async () => {
    await serve({ servesPlain: true }, { name: 'b.site.test' });
    expect(seenIn((await bed.visit(`http://${HOST}/`)).text).headers['x-forwarded-proto']).toBe('http');
    expect(await bed.visit('http://b.site.test/x?y', { headers: { 'x-forwarded-proto': 'https' } })).toMatchObject({
      status: 308,
      headers: { location: 'https://b.site.test/x?y' },
    });
  });

  test('an upgrade to HTTP/2 does not reach the backend', async () => {
    await serve({});
    const upgrades = ['h2c', 'websocket, H2C', 'TLS/1.2'].map((upgrade) =>
      bed.visit(`https://${HOST}/`, { headers: { ...WEBSOCKET, upgrade } }),
    );
    // HAProxy 3.0 leaves the other protocol of a list.
    expect((await Promise.all(upgrades)).map(({ text }) => seenIn(text).headers.upgrade ?? '').join('')).toMatch(/^(websocket)?$/);
  });

  test('the backend gets a challenge, unless the cluster is ordering for its host', async () => {
    const challenge = async (): Promise<string> => (await bed.visit(`https://${HOST}/.well-known/acme-challenge/token`)).text;
    await serve({});
    expect(seenIn(await challenge()).url).toContain('token');
    bed.ordered = [HOST];
    await serve({}).finally(() => (bed.ordered = []));
    expect(await challenge()).toBe('token.print');
  });

  test.each(['HTTP/1.1', 'HTTP/2'])('a client of %s that has gone frees its backend', async (version) => {
    await serve({});
    const options = { host: bed.address, servername: HOST, rejectUnauthorized: false };
    const client = version === 'HTTP/2' ? connectHttp2(`https://${bed.address}`, options) : undefined;
    const sent =
      client?.request({ ':authority': HOST, ':path': '/held' }) ?? request({ ...options, path: '/held', headers: { host: HOST } }).end();
    const [held] = (await once(app, 'held')) as [ServerResponse];
    sent.on('error', () => undefined).destroy();
    await until(() => held.destroyed, 1_000, 'the connection to the backend to end').finally(() => client?.destroy());
    expect(held.writableEnded).toBe(false);
  });

  test('a trial passes the locks of its own route, is not counted, and tells what is wrong', async () => {
    await serve({ name: 't.site.test', users: [ANN], visitors: ['192.0.2.1'] }, { name: 'closed.site.test', targets: [at(1)] });
    const tried = (host: string, path: string, tokenOf = host) => tryRoute(bed.entranceFor(tokenOf), { host, path, isPassthrough: false });
    expect(await tried('t.site.test', '/')).toEqual({ outcome: 'answered', status: 200 });
    expect(await tried('t.site.test', '/broken')).toEqual({ outcome: 'answered', status: 502 });
    expect(await tried('closed.site.test', '/')).toEqual({ outcome: 'answered', status: 503 });
    expect(await tried('unknown.site.test', '/')).toEqual({ outcome: 'closed', status: 0 });
    expect(await bed.proxy.requestsOf(bedRouteId('t.site.test'), 10)).toEqual([]);
    expect(await tried('t.site.test', '/', 'closed.site.test')).toEqual({ outcome: 'answered', status: 403 });
  });

  test('the log has the requests of one route, without queries, on the member of the visitor', async () => {
    const name = `log${bed.address.at(-1)}.site.test`;
    await serve({ name }, { name: `${name}/in`, users: [ANN] }, { name: `plain.${name}` });
    for (const url of [`${name}/a"b?token=1`, `${name}/in`, `plain.${name}/x`]) await bed.visit(`https://${url}`, from('127.0.76.1'));
    const logs = (of: ProxyBed) =>
      Promise.all([name, `${name}/in`, `plain.${name}`].map((route) => of.proxy.requestsOf(bedRouteId(route), 5)));
    await until(async () => (await logs(bed)).flat().length === 3, 2_000, 'the log');
    const common = { client: '127.0.76.1', method: 'GET', problem: '', time: expect.stringMatching(/^2\d{3}-/) };
    expect(await logs(bed)).toMatchObject([
      [{ ...common, host: name, path: '/a%22b', status: 200 }],
      [{ ...common, path: '/in', status: 401 }],
      [{ ...common, host: `plain.${name}`, path: '/x', status: 200 }],
    ]);
    expect((await logs(bed === home ? other : home)).flat()).toEqual([]);
  });
});

test('the member of the backend asks for a password that the first member does not know of yet', async () => {
  await serve({});
  await home.serve([{ name: HOST, targets: [APP], users: [ANN] }]);
  expect((await other.visit(`https://${HOST}/`)).status).toBe(401);
});

test('a target gets requests only while it has the certificate that was pinned, or one for its name', async () => {
  const statusWith = async (trust: TargetTrust): Promise<number> => {
    await home.serve([{ name: HOST, targets: [TLS_APP], protocol: 'https', trust }]);
    return (await home.visit(`https://${HOST}/`)).status;
  };
  const pin = await trustAtFirstUse(TLS_APP, HOST);
  if (typeof pin === 'string') throw new Error(pin);
  expect([pin.name, await trustAtFirstUse(TLS_APP, 'own')]).toEqual(['any', { ca: pin.ca, name: '' }]);
  expect([await statusWith(pin), await statusWith({ ...pin, name: 'own' })]).toEqual([200, 200]);
  expect([await statusWith({ ...pin, name: '' }), await statusWith({ ...pin, ca: keyPairFor('own').cert })]).toEqual([503, 503]);
});

test('a target with a private CA is pinned to that CA and its name, if it sends that CA', async () => {
  const cwd = home.proxy.haproxy.directory;
  const issue = (name: string, ...flags: string[]): { cert: string; key: string } => {
    const [cert, key] = [join(cwd, `${name}.crt`), join(cwd, `${name}.key`)];
    const common = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2'.split(' ');
    execFileSync('openssl', [...common, '-subj', `/CN=${name}`, '-out', cert, '-keyout', key, ...flags], { cwd, stdio: 'pipe' });
    return { cert: readFileSync(cert, 'utf8'), key: readFileSync(key, 'utf8') };
  };
  await serve({});
  const ca = issue('ca');
  const [nas, printer] = ['nas', 'printer'].map((name) => issue(name, '-CA', 'ca.crt', '-CAkey', 'ca.key'));
  const device = createTlsServer({ ...nas }, (_, response) => response.end()).listen(3445, APP.address);
  try {
    await once(device, 'listening');
    expect(await trustAtFirstUse(at(3445), HOST)).toBe('It does not send the CA of its certificate');
    device.setSecureContext({ ...nas, cert: nas!.cert + ca.cert });
    const trust = { ca: ca.cert, name: 'nas' };
    expect(await trustAtFirstUse(at(3445), HOST)).toEqual(trust);
    await home.serve([{ name: HOST, targets: [at(3445)], protocol: 'https', trust }]);
    expect((await home.visit(`https://${HOST}/`)).status).toBe(200);
    device.setSecureContext({ ...printer });
    device.closeAllConnections();
    expect((await home.visit(`https://${HOST}/`)).status).toBe(503);
  } finally {
    device.close().closeAllConnections();
  }
});

test('a client that leaves while it waits frees its place, and the messages that it causes are bounded', async () => {
  await home.serve([{ name: 'gone.site.test', targets: [], waitsUntilMs: Date.now() + 60_000 }]);
  const waiting = async (): Promise<number | undefined> => (await home.proxy.counters()).get(bedRouteId('gone.site.test'))?.['conn_cur'];
  const leaving = new AbortController();
  const visit = home.visit('https://gone.site.test/', { signal: leaving.signal });
  await until(async () => (await waiting()) === 1, 2_000, 'the request to wait');
  leaving.abort();
  // HAProxy 3.0 notices it only when the wait of 20 seconds is over.
  await Promise.all([visit, until(async () => (await waiting()) === 0, 5_000, 'the request to end')]);
  const { haproxy } = home.proxy;
  appendFileSync(join(haproxy.directory, 'haproxy.log'), Buffer.alloc(2e6));
  await haproxy.boundLog();
  expect(await haproxy.read('haproxy.log')).toBe('');
});

test('options that are too long for HAProxy close their own route, and harm no other', async () => {
  await serve({ name: 'long.site.test', users: Array.from({ length: 600 }, () => ANN) }, { users: [ANN] });
  expect([(await home.visit('https://long.site.test/', AS_ANN)).status, (await home.visit(`https://${HOST}/`)).status]).toEqual([503, 401]);
});

test('the name in a handshake cannot add a line to the log of a different route', async () => {
  await serve({ name: '*.site.test' });
  const id = bedRouteId('victim');
  const servername = `x\n${id}/- 1800000000000 a b 200 1 1 -- y.site.test`;
  await home.visit(`https://${HOST}/forged`, { servername, headers: WEBSOCKET });
  await until(async () => (await home.proxy.requestsOf(bedRouteId('*.site.test'), 1))[0]?.path === '/forged', 2_000, 'the log');
  expect(await home.proxy.requestsOf(id, 5)).toEqual([]);
});

test('the log outlasts the worker that a reload ends', async () => {
  // No relay keeps a connection to this one.
  const alone = new ProxyBed('127.0.74.10');
  const paths = async () => (await alone.proxy.requestsOf(bedRouteId(HOST), 5)).map(({ path }) => path);
  try {
    await alone.serve([{ name: HOST, targets: [APP] }]);
    await alone.visit(`https://${HOST}/before`);
    await until(async () => (await paths()).length === 1, 2_000, 'the log');
    alone.settings = { publicHttpsPort: 444 };
    await alone.serve([{ name: HOST, targets: [APP] }]);
    await until(async () => (await alone.proxy.haproxy.api.workers()).pids.length === 1, 2_000, 'the old worker to end');
    expect(await paths()).toEqual(['/before']);
  } finally {
    await alone.dispose();
  }
});

test('an old worker that would ignore locks is ended with its connections', async () => {
  await serve({});
  const { haproxy } = home.proxy;
  const current = (await haproxy.read('loaded.cfg'))!;
  await haproxy.write([['haproxy.cfg', current.replaceAll('sources', 'former')]]);
  await haproxy.load();
  const [foreign] = (await haproxy.api.workers()).pids;
  const agent = new Agent({ keepAlive: true });
  expect((await home.visit(`https://${HOST}/`, { agent })).status).toBe(200);
  await haproxy.write([['haproxy.cfg', current]]);
  await haproxy.load();
  expect((await haproxy.api.workers()).pids).toContain(foreign);
  await serve({ users: [ANN] });
  await until(async () => !(await haproxy.api.workers()).pids.includes(foreign!), 5_000, 'the old worker to end');
  expect((await home.visit(`https://${HOST}/`)).status).toBe(401);
  agent.destroy();
});

test('a visitor who guesses passwords is stopped, and others are not', async () => {
  await serve({ users: [ANN] });
  const withToken = { headers: { authorization: 'Bearer token' }, agent: new Agent({ keepAlive: true, maxSockets: 4 }) };
  const refusals = await Promise.all(Array.from({ length: 110 }, () => home.visit(`https://${HOST}/`, withToken)));
  withToken.agent.destroy();
  expect(new Set(refusals.map(({ status }) => status))).toEqual(new Set([401]));
  const guess = async (): Promise<number> => (await home.visit(`https://${HOST}/`, { auth: 'änn:guess', ...from('127.0.76.66') })).status;
  await until(async () => (await guess()) === 429, 10_000, 'the guesses to be refused', 0);
  expect((await home.visit(`https://${HOST}/`, AS_ANN)).status).toBe(200);
});

test('behind a trusted proxy the visitor is the last address that is not trusted, and its HTTPS counts', async () => {
  home.settings = { trustedProxies: [FRONT, '10.9.0.0/16'] };
  await serve({}, { name: 'lan.site.test', visitors: 'private' }, { name: 'here.site.test', visitors: 'local' });
  const through = (host: string, chain: string, source = FRONT) =>
    home.visit(`http://${host}/`, { ...from(source), headers: { 'x-forwarded-for': chain, 'x-forwarded-proto': 'https' } });
  const chains = ['10.0.0.1, 203.0.113.9, 10.9.0.1', '2001:DB8::1', '203.0.113.9:4711', '[2001:db8::2]:4711', '10.0.0.1, unknown'];
  const seen = await Promise.all(chains.map(async (chain) => seenIn((await through(HOST, chain)).text).headers));
  expect(seen.map((headers) => headers['x-forwarded-for'])).toEqual([
    '203.0.113.9',
    '2001:db8::1',
    '203.0.113.9',
    '2001:db8::2',
    '0.0.0.0',
  ]);
  expect(seen[0]?.['x-forwarded-proto']).toBe('https');
  expect((await through(HOST, '10.0.0.1', '127.0.75.2')).status).toBe(308);
  const asked = [
    ['lan', '203.0.113.9'],
    ['lan', '10.0.0.1'],
    ['lan', '10.0.0.1, 10.9.0.1'],
    ['lan', '203.0.113.9, 10.0.0.1'],
    ['here', '10.0.0.1'],
    ['here', '127.0.0.1'],
  ];
  const answers = await Promise.all(asked.map(([name, chain = '']) => through(`${name}.site.test`, chain)));
  expect(answers.map(({ status }) => status)).toEqual([403, 200, 200, 403, 403, 200]);
});

test('a trusted proxy can name the visitor by the PROXY protocol, also for the shortcut of a private name', async () => {
  home.settings = { trustedProxies: [FRONT], proxyProtocol: true };
  await serve({}, { name: 'lan.site.test', visitors: 'private' });
  const through = async (host: string, visitor: string) => {
    const headers = visitor === '10.0.0.1' ? {} : { 'x-forwarded-for': '10.0.0.1' };
    const socket = connect({ host: home.address, port: 443, localAddress: FRONT });
    await new Promise((resolve) => socket.write(`PROXY TCP4 ${visitor} ${home.address} 1 443\r\n`, resolve));
    return home.visit(`https://${host}/`, { socket, headers } as RequestOptions);
  };
  expect(seenIn((await through(HOST, '203.0.113.9')).text).headers['x-forwarded-for']).toBe('203.0.113.9');
  expect([(await through('lan.site.test', '203.0.113.9')).status, (await through('lan.site.test', '10.0.0.1')).status]).toEqual([403, 200]);
});

test.each([
  [{}, HOST, ''],
  [{}, `${HOST}:8080`, ':4443'],
  [{ publicHttpsPort: 444 }, HOST, ':444'],
  [{ publicHttpPort: 8080, publicHttpsPort: 443 }, `${HOST}:8080`, ''],
])('with the ports 8080 and 4443 and %j, %s is redirected to the port "%s"', async (settings, host, port) => {
  home.settings = { httpPort: 8080, httpsPort: 4443, ...settings };
  await serve({}).finally(() => (home.settings = {}));
  expect((await home.visit(`http://${host}/`, { port: 8080 })).headers.location).toBe(`https://${HOST}${port}/`);
});

describe.each([
  ['the member of the backend', home],
  ['a different member', other],
])('TLS that is passed through %s', (_, bed) => {
  const passthrough = { httpPort: undefined, sendsProxy: false };
  const textOf = async (url: string, options?: RequestOptions): Promise<string> => (await bed.visit(url, options)).text;

  test('reaches the backend of its name, and the default one for names without a route', async () => {
    const mail = { name: 'mail.site.test', targets: [TLS_APP], passthrough };
    await serve({}, mail, { name: 'part.site.test/x' });
    expect(await textOf('https://mail.site.test/')).toBe('by its own TLS');
    expect((await bed.visit('https://unknown.test/')).status).toBe(0);
    expect(seenIn(await textOf(`https://${HOST}/`, from('127.0.76.1'))).headers['x-forwarded-for']).toBe('127.0.76.1');
    expect((await bed.visit('http://mail.site.test/')).status).toBe(308);
    expect((await bed.visit('https://mail.site.test/', { servername: HOST, headers: WEBSOCKET })).status).toBe(421);

    await serve({}, { ...mail, name: '*', passthrough: { ...passthrough, httpPort: APP.port } }, { name: 'part.site.test/x' });
    expect([await textOf('https://unknown.test/'), await textOf('https://a/', { servername: '' })]).toEqual([
      'by its own TLS',
      'by its own TLS',
    ]);
    expect(seenIn(await textOf('http://unknown.test/.well-known/acme-challenge/t')).headers['x-forwarded-proto']).toBe('http');
    expect([(await bed.visit('https://part.site.test/y')).status, (await bed.visit('http://part.site.test/y')).status]).toEqual([404, 404]);
  });

  test('takes only the allowed visitors, whose address the backend can get, and is logged', async () => {
    const name = `smtp${bed.address.at(-1)}.site.test`;
    await serve({ name, targets: [AFTER_PROXY_HEADER], visitors: ['127.0.76.1'], passthrough: { ...passthrough, sendsProxy: true } });
    const sources: unknown[] = [];
    afterProxyHeader.removeAllListeners('source').on('source', (source) => sources.push(source));
    for (const source of ['127.0.76.2', '127.0.76.1']) await bed.visit(`https://${name}/`, from(source));
    expect(sources).toEqual(['127.0.76.1']);
    await until(async () => (await bed.proxy.requestsOf(bedRouteId(name), 5)).length === 2, 2_000, 'the log');
    expect(await bed.proxy.requestsOf(bedRouteId(name), 5)).toMatchObject([
      { client: '127.0.76.2', method: 'TLS', host: name, problem: expect.stringContaining('not allowed') },
      { client: '127.0.76.1', method: 'TLS' },
    ]);
  });
});

test('a visitor cannot claim an address as a member does', async () => {
  await serve({
    name: 'mail.site.test',
    targets: [TLS_APP],
    visitors: ['192.0.2.1'],
    passthrough: { httpPort: undefined, sendsProxy: false },
  });
  const outer = connectTls({ host: home.address, port: 443, servername: '192.0.2.1_passed', rejectUnauthorized: false });
  outer.on('error', () => undefined);
  await once(outer, 'secureConnect');
  expect((await home.visit('https://mail.site.test/', { socket: outer as Socket } as RequestOptions)).status).toBe(0);
});
