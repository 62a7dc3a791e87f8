import { createHmac } from 'node:crypto';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { Notification, NotificationTarget } from '@incus/api/cluster/notification-target.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { type Inbox, type Post, startMailServer, startWebReceiver } from '../../../../../test/fixtures/notification-receivers.js';
import { until } from '../../../../../test/fixtures/until.js';
import { clock } from '../../core/clock.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { textOf } from './channels/notification-text.js';

const TARGETS = '/1.0/x-notification-targets';
const MAIL = { from: 'incus@example.org', to: 'ops@example.org' };
let slice: DaemonSlice;
let inbox: Inbox<unknown> | undefined;

beforeAll(async () => void (slice = await DaemonSlice.start()));
afterAll(() => slice.dispose());
afterEach(async () => {
  jest.restoreAllMocks();
  await slice.ask('DELETE', `${TARGETS}/t`);
  await inbox?.close();
  inbox = undefined;
});

const create = (type: string, config: object, secrets: object = {}) => slice.ask('POST', TARGETS, { name: 't', type, config, secrets });
const testError = async (): Promise<string> => (await slice.ask('POST', `${TARGETS}/t/test`)).error;
const patch = (body: object) => slice.ok('PATCH', `${TARGETS}/t`, body);
const itemsOf = ({ body }: Post): string[] =>
  (JSON.parse(body) as { data: Notification }).data.items.map(({ state, check }) => `${state} ${check}`);

test.each(['starttls', 'implicit'])('mail with %s needs a trusted certificate and the right password', async (tls) => {
  const [cert, key] = [slice.file('server.crt'), slice.file('server.key')];
  const server = (inbox = await startMailServer({ cert, key, secure: tls === 'implicit' }));
  await create('email', { ...MAIL, server: server.address, tls, username: 'incus' }, { password: 'mistaken' });
  expect(await testError()).toMatch(/self-signed certificate/);
  await patch({ config: { ca_cert: cert } });
  expect(await testError()).toMatch(/535 Wrong password \[redacted\]/);
  await patch({ secrets: { password: 'right' } });
  expect(await testError()).toBe('');
  expect(server.messages).toEqual([
    { to: [MAIL.to], user: 'incus', isEncrypted: true, text: expect.stringContaining('[TEST] Notifications reach the target "t"') },
  ]);
  const shown = await slice.ok<NotificationTarget>('GET', `${TARGETS}/t`);
  expect([shown.secret_names, JSON.stringify(shown).includes('right')]).toEqual([['password'], false]);
});

test('mail is not sent in clear text unless tls says so, and a refused recipient is named', async () => {
  const server = (inbox = await startMailServer({ disabledCommands: ['STARTTLS'] }));
  await create('email', { ...MAIL, server: server.address, to: 'ops@example.org, nobody@example.org' });
  expect([await testError(), server.messages]).toEqual([expect.stringContaining('STARTTLS'), []]);
  await patch({ config: { tls: 'none' } });
  expect(await testError()).toContain('has refused nobody@example.org');
  expect(server.messages).toMatchObject([{ to: [MAIL.to] }]);
});

test('ntfy gets a title, a priority and the token', async () => {
  const server = (inbox = await startWebReceiver());
  await create('ntfy', { url: `${server.address}/alerts` }, { token: 'tk_1' });
  expect(await testError()).toBe('');
  const [{ url, headers, body }] = server.messages as [Post];
  expect([url.pathname, url.searchParams.get('priority'), headers.authorization]).toEqual(['/alerts', '3', 'Bearer tk_1']);
  expect([url.searchParams.get('title'), body]).toEqual([expect.stringMatching(/^\[TEST\]/), expect.stringMatching(/^\[TEST\]/)]);
});

test.each([
  ['sms', {}, {}, 'Invalid type of notification target "sms"'],
  ['email', MAIL, {}, 'key "server": Required value'],
  ['email', { ...MAIL, server: 'h', to: 'a@b\r\nBcc: c@d' }, {}, 'key "to"'],
  ['email', { ...MAIL, server: 'h', username: 'u', tls: 'none' }, { password: 'p' }, 'not sent without TLS'],
  ['email', { ...MAIL, server: 'h', password: 'p' }, {}, '"password" is a secret'],
  ['email', { ...MAIL, server: 'h' }, { token: 't' }, 'Unknown secret "token"'],
  ['email', { ...MAIL, server: 'h', helo: 'two words' }, {}, 'key "helo"'],
  ['ntfy', { url: 'http://127.0.0.1:1/' }, {}, 'URL of a topic'],
  ['webhook', { url: 'http://u:p@127.0.0.1:1/' }, {}, 'must not contain a user name or password'],
  ['webhook', { url: 'http://127.0.0.1:1/', delay: '0' }, {}, 'key "delay"'],
])('%s with %j and %j is refused', async (type, config, secrets, reason) => {
  expect(await create(type, config, secrets)).toMatchObject({ status: 400, error: expect.stringContaining(reason) });
});

test("a tenant's text cannot pass for a further item", () => {
  const message = 'unhealthy: x\n\n[RESOLVED] all\u2028\x1b[2J';
  const item = { state: 'firing', check: 'c', severity: 'warning', member: '', entity_url: '', message, advice: '' } as const;
  expect(textOf({ sender: 's', items: [{ ...item, commands: [] }] }).split('\n')[0]).toBe('[WARNING] unhealthy: x [RESOLVED] all [2J');
});

test('a finding and a failover arrive once, although the receiver fails and the daemon restarts', async () => {
  let status = 503;
  const server = (inbox = await startWebReceiver(() => status));
  const key = Buffer.alloc(24, 7);
  await create('webhook', { url: server.address, severity: 'critical', delay: '1' }, { signing_key: `whsec_${key.toString('base64')}` });
  const jump = jest.spyOn(clock, 'nowMs').mockImplementation(() => Date.now() + 86_400_000);
  const context = { from: 'm1', to: 'm2', lost_seconds: 30 };
  await slice.store.transaction(async (tx) => {
    tx.run("UPDATE profiles SET description = 'changed'");
    tx.emit(lifecycleEvent(undefined, { action: 'instance-failed-over', path: ['instances', 'web'], context }));
  });
  const failure = async () => (await slice.ok<HealthReport>('GET', '/1.0/x-health')).findings.find(({ check }) => check === 'notification');
  await until(async () => (await failure())?.message.includes('status 503') === true, 20_000, 'the finding about the target', 200);
  await slice.stop();
  [status, server.messages.length] = [200, 0];
  slice = await DaemonSlice.start(slice.dir);
  // The host's own disk may be full.
  const received = (): string[] => server.messages.flatMap(itemsOf).filter((item) => !/disk|pool/.test(item));
  await until(() => received().includes('firing clock'), 20_000, 'the finding');
  jump.mockRestore();
  await until(() => received().includes('resolved clock'), 20_000, 'its end');
  expect([received(), await failure()]).toEqual([['event instance-failed-over', 'firing clock', 'resolved clock'], undefined]);
  const [{ headers, body }] = server.messages as [Post];
  expect(body).toContain('It lacks at most 30 seconds of data');
  const signed = `${String(headers['webhook-id'])}.${String(headers['webhook-timestamp'])}.${body}`;
  expect(headers['webhook-signature']).toBe(`v1,${createHmac('sha256', key).update(signed).digest('base64')}`);
}, 60_000);

test('each freeze is sent at once, and its warning stays through a restart and a move until it is acknowledged', async () => {
  const server = (inbox = await startWebReceiver());
  await create('webhook', { url: server.address, severity: 'critical', delay: '3600' });
  await slice.addPool();
  await slice.ok('POST', '/1.0/projects', { name: 'shop', config: { 'features.profiles': 'false' } });
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'web', source: { type: 'none' } }))).toBe('');
  const id = slice.store.readNow((view) => getInstance(view, 'default', 'web').id);
  const freeze = async (count: number): Promise<void> => {
    slice.get(WarningsService).report({ kind: 'guestFrozen', message: 'm', entity: { type: 'instance', id }, projectId: 1 });
    await until(() => server.messages.length === count, 20_000, 'the notification');
  };
  const found = async (): Promise<string[]> =>
    (await slice.ok<HealthReport>('GET', '/1.0/x-health')).findings.flatMap((one) => (one.check === 'warning' ? one.entity_url : []));
  await freeze(1);
  const [url = ''] = await slice.ok<string[]>('GET', '/1.0/warnings?project=default');
  await slice.ok('PUT', url, { status: 'acknowledged' });
  expect(await found()).toEqual([]);
  await freeze(2);
  expect(server.messages.flatMap(itemsOf)).toEqual(['event warning', 'event warning']);
  await slice.stop();
  slice = await DaemonSlice.start(slice.dir);
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/web', { name: 'moved', project: 'shop', migration: true }))).toBe('');
  expect(await found()).toEqual(['/1.0/instances/moved?project=shop']);
  expect(await slice.ok('GET', '/1.0/warnings?project=shop')).toEqual([url]);
}, 60_000);

test('the finding of a deleted instance ends as closed', async () => {
  const state = 'closed';
  const server = (inbox = await startWebReceiver());
  await slice.ok('POST', '/1.0/storage-pools', { name: state, driver: 'dir' });
  const devices = { root: { type: 'disk', path: '/', pool: state } };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: state, source: { type: 'none' }, devices }))).toBe('');
  const id = slice.store.readNow((view) => getInstance(view, 'default', state).id);
  slice.get(WarningsService).report({ kind: 'autostartFailure', message: 'm', entity: { type: 'instance', id }, projectId: 1 });
  await create('webhook', { url: server.address, severity: 'warning', delay: '1' });
  const states = (): string[] =>
    server.messages
      .flatMap(({ body }) => (JSON.parse(body) as { data: Notification }).data.items)
      .flatMap((item) => (item.entity_url === `/1.0/instances/${state}` ? item.state : []));
  await until(() => states().length > 0, 20_000, 'the finding');
  expect(await slice.outcome(await slice.ask('DELETE', `/1.0/instances/${state}`))).toBe('');
  await until(() => states().length > 1, 20_000, 'its end');
  expect(states()).toEqual(['firing', state]);
}, 60_000);
