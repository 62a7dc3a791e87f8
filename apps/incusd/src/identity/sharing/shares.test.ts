import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { AuthLogin, AuthLoginLink } from '@incus/api/access/auth-login.js';
import type { AuthClientToken, AuthRecoveryCodes, SharePlan, SharesPost } from '@incus/api/access/sharing.js';
import type { Profile } from '@incus/api/projects/profile.js';
import type { Project } from '@incus/api/projects/project.js';
import { findInstance, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import { listWorkflows } from '@incus/db/repositories/workflows/workflows.repository.js';
import { type Answer, DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { LoginBrowser } from '../../../../../test/fixtures/login-browser.js';
import { until } from '../../../../../test/fixtures/until.js';
import { ShareWorkflow } from './share-workflow.js';

jest.setTimeout(60_000);

const SHARES = '/1.0/x-shares';
const CODES = '/1.0/x-auth/recovery-codes';
const TOKENS = '/1.0/x-auth/client-tokens';
const DAY_MS = 86_400_000;
const EMPTY = { source: { type: 'none' } };

let slice: DaemonSlice;
let address: string;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const share = (project: string, name: string, config = {}): Promise<void> => done(slice.ask('POST', SHARES, { project, name, config }));
const plan = (post: Partial<SharesPost>): Promise<Answer> => slice.ask('POST', `${SHARES}/x-plan`, post);
const configOf = async (project: string): Promise<object> => (await slice.ok<Project>('GET', `/1.0/projects/${project}`)).config;
const statusOf = async (url: string): Promise<number> => (await slice.ask('GET', url)).status;

async function logIn(name: string, expiry = ''): Promise<LoginBrowser> {
  const { token } = await slice.ok<AuthLoginLink>('POST', '/1.0/x-auth/login-links', { identity: `user/${name}`, expiry });
  const browser = new LoginBrowser(address);
  expect((await browser.logIn({ token })).error).toBe('');
  return browser;
}

const redeem = (client: TlsClient, { token }: AuthClientToken): Promise<Answer> =>
  slice.askTls(client, 'POST', '/1.0/certificates', { type: 'client', trust_token: token });

async function leftMs(name: string): Promise<number> {
  const logins = await slice.ok<AuthLogin[]>('GET', '/1.0/x-auth/logins');
  return Date.parse(logins.find(({ identity }) => identity === `user/${name}`)?.expires_at ?? '') - Date.now();
}

test('without core.https_address the error names the command that sets it', async () => {
  expect((await plan({ project: 'team', name: 'ann' })).error).toContain('incus config set core.https_address=:8443');
  address = await slice.listen();
});

test('a new project is restricted and usable, and a second run changes only what is asked', async () => {
  const post = { project: 'team', name: 'ann', config: { 'limits.memory': '2GiB', 'limits.cpu': '4' } };
  expect((await plan(post)).metadata).toMatchObject({ is_new: true, changes: expect.arrayContaining(['Create project "team"']) });
  expect(await statusOf('/1.0/projects/team')).toBe(404);
  await done(slice.ask('POST', SHARES, post));
  expect(await configOf('team')).toMatchObject({
    ...post.config,
    restricted: 'true',
    'restricted.snapshots': 'allow',
    'limits.instances': '8',
  });

  const ann = await logIn('ann');
  const { id } = await ann.ok<{ id: string }>('POST', '/1.0/instances?project=team', { name: 'web', ...EMPTY });
  expect(await ann.ok('GET', `/1.0/operations/${id}/wait?project=team`)).toMatchObject({ err: '' });
  const privileged = { name: 'root', config: { 'security.privileged': 'true' }, ...EMPTY };
  expect((await ann.ask('POST', '/1.0/instances?project=team', privileged)).error).toContain('Privileged containers are forbidden');
  expect((await ann.ask('PATCH', '/1.0/projects/team', { config: { restricted: 'false' } })).status).toBe(403);

  expect((await plan({ project: 'team', name: 'ann' })).metadata).toMatchObject({ is_new: false, changes: [] });
  const raised = { ...post, config: { 'limits.memory': '4GiB' } };
  expect(((await plan(raised)).metadata as SharePlan).changes).toEqual(['Set the quotas limits.memory=4GiB']);
});

test('a project that breaks the restrictions is refused with each object, and stays as it was', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'old' });
  const devices = { root: { type: 'disk', path: '/', pool: 'pool' } };
  await done(slice.ask('POST', '/1.0/instances?project=old', { name: 'a', devices, config: { 'security.privileged': 'true' }, ...EMPTY }));
  await slice.ok('POST', '/1.0/profiles?project=old', { name: 'nested', config: { 'security.nesting': 'true' } });
  const before = await configOf('old');
  expect((await slice.ask('POST', SHARES, { project: 'old', name: 'bob' })).error).toMatch(/profile "nested".*\n- .*container "a"/);
  expect([await configOf('old'), await statusOf('/1.0/x-auth/groups/bob')]).toEqual([before, 404]);

  await slice.ok('DELETE', '/1.0/profiles/nested?project=old');
  await slice.ask('PATCH', '/1.0/instances/a?project=old', { config: { 'security.privileged': 'false' } });
  const setPower = (power: string): Promise<void> =>
    slice.store.transaction(async (tx) =>
      patchInstanceConfig(tx, findInstance(tx, 'old', 'a')!.id, { 'volatile.last_state.power': power, 'volatile.idmap.current': '[]' }),
    );
  await setPower('RUNNING');
  expect((await plan({ project: 'old', name: 'bob' })).error).toContain('"a" stays privileged until you restart it');
  await setPower('STOPPED');
  await share('old', 'bob');
  expect(await configOf('old')).toEqual({ ...before, restricted: 'true', 'restricted.backups': 'allow', 'restricted.snapshots': 'allow' });
});

test('bad input, and every share that would give root, is refused with the reason', async () => {
  await slice.ok('POST', '/1.0/x-auth/groups', { name: 'staff', members: ['user/boss'], roles: [{ role: 'admin', type: 'server' }] });
  for (const [post, reason] of [
    [{ project: 'default' }, 'cannot be shared'],
    [{ name: 'a b' }, 'Invalid user name'],
    [{ name: 'staff' }, 'is not for user/staff alone'],
    [{ name: 'boss' }, 'as good as root'],
    [{ pool: 'none' }, 'Storage pool "none" not found'],
    [{ network: 'none' }, 'no managed network "none"'],
    [{ config: { restricted: 'false' } }, 'always restricted'],
    [{ config: { 'restricted.containers.privilege': 'allow' } }, 'could become root'],
    [{ config: { 'restricted.devices.disk': 'allow' } }, 'could become root'],
    [{ config: { 'restricted.devices.disk': 'allow', 'restricted.devices.disk.paths': '/srv,/srv/../var' } }, 'could become root'],
    [{ config: { 'restricted.devices.proxy': 'allow' } }, 'restricted.devices.proxy=ports'],
    [{ config: { 'restricted.idmap.uid': '1000,0-10' } }, 'could become root'],
    [{ config: { 'limits.memory': 'much' } }, 'limits.memory'],
    [{ config: { 'restricted.backups.repositories': 'none' } }, 'Backup repository "none" not found'],
  ] as const)
    expect((await plan({ project: 'new', name: 'eve', ...post })).error).toContain(reason);
});

test('a colleague can be allowed to publish ports, and then reaches no socket of the host', async () => {
  const port = { type: 'proxy', listen: 'tcp:127.0.0.1:8080', connect: 'tcp:0.0.0.0:80', 'connect.nic': 'true' };
  await share('ports', 'pam');
  const pam = await logIn('pam');
  const url = '/1.0/profiles/default?project=ports';
  const add = (device: object) => pam.ask('PATCH', url, { devices: { device } });
  expect(JSON.stringify((await slice.ask('PATCH', url, { devices: { port } })).remedy)).toContain(
    'incus project set ports restricted.devices.proxy=ports',
  );
  await share('ports', 'pam', { 'restricted.devices.proxy': 'ports' });
  expect((await add(port)).error).toBe('');
  for (const other of [
    { bind: 'instance', connect: `unix:${slice.dir}/unix.socket` },
    { bind: 'guest' },
    { listen: `unix:${slice.dir}/other.socket` },
    { connect: 'unix:/run/app.socket' },
    { nat: 'true' },
  ])
    expect((await add({ ...port, 'connect.nic': 'false', ...other })).error).toContain('Only proxy devices from a port of the host');
});

test('a change that opens a way to root for the roles in a project needs a flag', async () => {
  await share('open', 'hal');
  const errorOf = async (config: object, query = ''): Promise<string> =>
    (await slice.ask('PATCH', `/1.0/projects/open${query}`, { config: { ...(await configOf('open')), ...config } })).error;
  expect(await errorOf({ 'restricted.containers.nesting': 'allow' })).toBe('');
  for (const config of [{ 'restricted.containers.privilege': 'allow' }, { restricted: 'false' }])
    expect(await errorOf(config)).toMatch(/become root.*"hal".*--allow-root/);
  expect(await errorOf({ restricted: 'false' }, '?x-allow-root=true')).toBe('');
});

test('the name of a user with other roles needs a flag, because the invitation hands those over', async () => {
  await slice.ok('POST', '/1.0/x-auth/groups', { name: 'auditors', members: ['user/lou'], roles: [{ role: 'viewer', type: 'server' }] });
  expect((await plan({ project: 'new', name: 'lou' })).error).toMatch(/"auditors".*--existing-user/);
  expect((await plan({ project: 'new', name: 'lou', existing_user: true })).error).toBe('');
});

test("only a colleague's login is renewed by its use, unless it has an expiry of its own", async () => {
  await share('team', 'cy');
  await share('team', 'guest');
  await slice.ok('POST', '/1.0/x-auth/groups', { name: 'plain', members: ['user/plain'] });
  const [cy, guest, plain] = [await logIn('cy'), await logIn('guest', '2H'), await logIn('plain')];
  expect(await leftMs('cy')).toBeGreaterThan(29 * DAY_MS);
  const soon = new Date(Date.now() + 600_000).toISOString();
  await slice.store.transaction(async (tx) => void tx.run('UPDATE auth_logins SET expires_at = ?', soon));
  for (const browser of [guest, plain]) {
    expect((await browser.ask('GET', '/1.0')).headers['set-cookie']).toBeUndefined();
    for (const url of [CODES, TOKENS]) expect((await browser.ask('POST', url, {})).status).toBe(403);
  }
  expect((await cy.ask('GET', '/1.0')).headers['set-cookie']).toEqual([expect.stringContaining(`${cy.cookie}; Path=/; Max-Age=34560000`)]);
  await until(async () => (await leftMs('cy')) > 29 * DAY_MS, 5000, 'the renewal');
  expect(Math.max(await leftMs('guest'), await leftMs('plain'))).toBeLessThanOrEqual(600_000);
});

test('a recovery code works once, is stored as a hash, and ends when it is replaced', async () => {
  const ann = await logIn('ann');
  const [first = '', second = ''] = (await ann.ok<AuthRecoveryCodes>('POST', CODES, {})).codes;
  expect(JSON.stringify(slice.store.readNow((view) => view.all('SELECT * FROM auth_recovery_codes')))).not.toContain(
    first.replaceAll('-', ''),
  );
  const again = new LoginBrowser(address);
  expect((await again.logIn({ recovery_code: first.toUpperCase() })).error).toBe('');
  expect(await again.ok('GET', CODES)).toEqual({ available: true, unused: 7 });
  expect((await new LoginBrowser(address).logIn({ recovery_code: first })).status).toBe(401);
  await again.ok('POST', CODES, {});
  expect((await new LoginBrowser(address).logIn({ recovery_code: second })).status).toBe(401);
});

test('a client has the roles of its colleague, and every way in ends with the last role', async () => {
  await share('one', 'dee');
  await share('two', 'dee');
  const [dee, laptop, late] = [await logIn('dee'), await slice.client('laptop'), await slice.client('late')];
  expect((await dee.ask('POST', TOKENS, { identity: 'user/ann' })).status).toBe(403);
  expect((await redeem(laptop, await dee.ok('POST', TOKENS, {}))).error).toBe('');
  const reach = async (project: string): Promise<number> => {
    // The server closes the connections of a client that loses a role.
    const { status } = await slice.askTls(laptop, 'GET', `/1.0/projects/${project}`, undefined, { connection: 'close' });
    return status;
  };
  expect([await reach('one'), await reach('two'), await reach('team')]).toEqual([200, 200, 403]);
  const [code = ''] = ((await slice.askTls(laptop, 'POST', CODES, {}, { connection: 'close' })).metadata as AuthRecoveryCodes).codes;
  const unused = await dee.ok<AuthClientToken>('POST', TOKENS, {});
  expect(await slice.ok('GET', `${SHARES}?project=one`)).toEqual([{ name: 'dee', clients: 1, recovery_codes: 8 }]);

  expect((await slice.ask('DELETE', `${SHARES}/dee?project=one`)).headers['x-incus-warning']).toBeDefined();
  expect([await reach('one'), await reach('two')]).toEqual([403, 200]);
  await slice.ok('DELETE', `${SHARES}/dee?project=two`);
  expect(await statusOf(`/1.0/certificates/${laptop.certificate.fingerprint}`)).toBe(404);

  await share('two', 'dee');
  expect([await dee.status(), await reach('two'), (await redeem(late, unused)).status]).toEqual([401, 403, 403]);
  expect((await new LoginBrowser(address).logIn({ recovery_code: code })).status).toBe(401);
});

test.each<[string, 'DELETE' | 'PUT', string, object | undefined]>([
  ['the project is deleted', 'DELETE', '/1.0/projects/NAME?force=1', undefined],
  ['the project is taken back from a user with other roles', 'DELETE', `${SHARES}/NAME?project=NAME`, undefined],
  ['the role is removed from the group', 'PUT', '/1.0/x-auth/groups/NAME', { roles: [] }],
])('every way in ends when %s', async (_case, method, url, body) => {
  const name = `gone-${(await slice.ok<string[]>('GET', '/1.0/x-auth/groups')).length}`;
  const members = [`user/${name}`];
  await slice.ok('POST', '/1.0/x-auth/groups', { name: `viewers-${name}`, members, roles: [{ role: 'viewer', type: 'server' }] });
  await done(slice.ask('POST', SHARES, { project: name, name, existing_user: true }));
  const [browser, laptop, late] = [await logIn(name), await slice.client(name), await slice.client(`late-${name}`)];
  await redeem(laptop, await browser.ok('POST', TOKENS, {}));
  const unused = await browser.ok<AuthClientToken>('POST', TOKENS, {});
  const [code = ''] = (await browser.ok<AuthRecoveryCodes>('POST', CODES, {})).codes;

  await slice.ok(method, url.replaceAll('NAME', name), body && { ...body, members });
  expect([await browser.status(), await statusOf(`/1.0/certificates/${laptop.certificate.fingerprint}`)]).toEqual([401, 404]);
  expect([(await redeem(late, unused)).status, (await new LoginBrowser(address).logIn({ recovery_code: code })).status]).toEqual([
    403, 401,
  ]);
  expect((await plan({ project: 'next', name, existing_user: true })).metadata).toMatchObject({ is_new: true });
});

test('a share is listed and can be ended after its group was renamed, and says so if the group has other members', async () => {
  await share('lab', 'ida');
  await slice.ok('POST', '/1.0/x-auth/groups/ida', { name: 'lab-people' });
  await slice.ok('PATCH', '/1.0/x-auth/groups/lab-people', { members: ['user/ida', 'user/joe'] });
  expect(await slice.ok('GET', `${SHARES}?project=lab`)).toMatchObject([{ name: 'ida' }]);
  expect((await slice.ask('DELETE', `${SHARES}/ida?project=lab`)).error).toContain('incus auth group edit lab-people');
  await slice.ok('PATCH', '/1.0/x-auth/groups/lab-people', { members: ['user/ida'] });
  const ida = await logIn('ida');
  await slice.ok('DELETE', `${SHARES}/ida?project=lab`);
  expect(await ida.status()).toBe(401);
});

test('a login with an expiry cannot read the unused token of its colleague', async () => {
  await share('team', 'kim');
  await (await logIn('kim')).ok('POST', TOKENS, {});
  const url = '/1.0/operations?recursion=1&all-projects=true';
  const found = await slice.ok<{ running: { id: string; metadata: { request?: { name: string } } | null }[] }>('GET', url);
  const { id } = found.running.find(({ metadata }) => metadata?.request?.name === 'kim')!;
  expect((await (await logIn('kim', '2H')).ask('GET', `/1.0/operations/${id}`)).metadata).toBeNull();
});

test('a failed step undoes the others', async () => {
  const role = slice.get(ShareWorkflow).kind.steps.at(-1)!;
  jest.spyOn(role, 'do').mockRejectedValueOnce(new Error('The disk is full'));
  await slice.ok('POST', '/1.0/projects', { name: 'kept' });
  const before = [await configOf('kept'), await slice.ok('GET', '/1.0/profiles/default?project=kept')];
  const error = await slice.outcome(await slice.ask('POST', SHARES, { project: 'kept', name: 'flo' }));
  expect(error).toBe('The disk is full\nThe changes were undone');
  expect([await configOf('kept'), await slice.ok('GET', '/1.0/profiles/default?project=kept')]).toEqual(before);
});

test.each([
  ['project', 404],
  ['profile', 404],
  ['role', 200],
])('after a crash behind the step %s, the project and the group answer %d', async (name, status) => {
  const step = slice.get(ShareWorkflow).kind.steps.find((one) => one.name === name)!;
  const work = step.do!.bind(step);
  const reached = new Promise((resolve, reject) => {
    step.do = (workflow, post) => new Promise<never>(() => void work(workflow, post).then(resolve, reject));
  });
  expect((await slice.ask('POST', SHARES, { project: 'crash', name: 'gil' })).error).toBe('');
  await reached;
  await slice.crash();
  slice = await DaemonSlice.start(slice.dir);
  await until(() => slice.store.readNow(listWorkflows).length === 0, 30_000, 'the recovery');
  expect([await statusOf('/1.0/projects/crash'), await statusOf('/1.0/x-auth/groups/gil')]).toEqual([status, status]);
});

test('each new share gets a network and subnets of its own, unless it is told a network', async () => {
  const nicOf = async (project: string): Promise<unknown> =>
    (await slice.ok<Profile>('GET', `/1.0/profiles/default?project=${project}`)).devices['eth0']?.['network'];
  const subnetsOf = async (project: string): Promise<string | undefined> =>
    (await slice.ok<Project>('GET', `/1.0/projects/${project}`)).config['restricted.networks.mesh.subnets'];
  await slice.ok('POST', '/1.0/projects', { name: 'unused' });
  for (const project of ['fresh', 'unused']) {
    await share(project, `of-${project}`);
    expect(await nicOf(project)).toBe('private');
    expect(await slice.ok('GET', `/1.0/networks?project=${project}`)).toEqual(['/1.0/networks/private']);
  }
  expect(await subnetsOf('fresh')).not.toBe(await subnetsOf('unused'));
  await slice.ok('POST', '/1.0/networks?project=fresh', { name: 'second' });
  expect(await slice.ok('GET', '/1.0/networks/second?project=fresh')).toMatchObject({ type: 'mesh' });

  await slice.ok('POST', '/1.0/networks', { name: 'common', type: 'bridge' });
  await done(slice.ask('POST', SHARES, { project: 'beside', name: 'of-beside', network: 'common' }));
  expect([await nicOf('beside'), await subnetsOf('beside')]).toEqual(['common', undefined]);
  expect(await configOf('beside')).toMatchObject({ 'restricted.networks.access': 'common' });
});
