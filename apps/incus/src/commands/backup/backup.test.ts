import { once } from 'node:events';
import fs, { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { complete } from '../../completion/complete.js';
import { localDate } from '../../output/dates.js';
import { run } from '../../program/run.js';
import { COMMANDS } from '../tree.js';

const REPOSITORY = '/1.0/x-backup-repositories/offsite';
const backupOf = (digit: string, createdAt: string, fields: Partial<RepositoryBackup> = {}): RepositoryBackup => ({
  ...{ id: digit.repeat(64), type: 'container', project: 'default', name: 'web', pool: 'default', location: 'm1' },
  ...{ series: 'one', created_at: createdAt, size: 3 << 20, added: 2048, ...fields },
});
const FIRST = backupOf('f', '2026-12-01T13:00:27.5Z');
const LATEST = backupOf('a', '2026-12-05T13:00:00Z');
const VOLUME = backupOf('c', '2026-12-06T13:00:00Z', { type: 'custom', name: 'data' });

let directory: string;
let server: Server;
let extensions: string[];
/** The end of the next operation. */
let outcome: { err: string; metadata: object };
let writes: [request: string, body: unknown][];
let output: string;
let instances: RepositoryBackup[];
const environment = { ...process.env };

async function serve(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
  const { pathname, searchParams: query } = new URL(request.url!, 'http://server');
  const send = (metadata: unknown): unknown => response.end(JSON.stringify({ type: 'sync', metadata }));
  if (request.method !== 'GET') {
    writes.push([`${request.method!} ${request.url!}`, JSON.parse((await text(request)) || 'null')]);
    return send({ id: 'op', status_code: 103, err: '' });
  }
  if (pathname === '/1.0') return send({ api_extensions: extensions });
  if (pathname === '/1.0/operations/op/wait' && outcome.err !== '')
    return response.writeHead(500).end(JSON.stringify({ type: 'error', error: outcome.err }));
  if (pathname.startsWith('/1.0/operations/')) return send({ id: 'op', status_code: outcome.err === '' ? 200 : 400, ...outcome });
  if (pathname === '/1.0/x-backup-repositories') return send([REPOSITORY]);
  if (pathname === REPOSITORY) return send({ name: 'offsite', url: '/mnt', description: '', config: {}, secret_names: ['password'] });
  if (pathname === '/1.0/x-backup-jobs')
    return send([{ ...VOLUME, repository: 'offsite', status: 'failed', succeeded_at: '', next_at: '', error: 'No space' }]);
  if (pathname === '/1.0/x-stacks/shop')
    return send({
      services: [
        { name: 'web', instance: 'web', status: 'Running' },
        { name: 'db', instance: 'db', status: 'Stopped' },
      ],
    });
  if (pathname === '/1.0/instances/web') return send({ ephemeral: false });
  if (pathname.endsWith('/backups')) {
    const ofType = query.get('type') === 'instance' ? instances : [FIRST, LATEST, VOLUME];
    return send(ofType.filter(({ name }) => name === (query.get('name') ?? name)));
  }
  if (query.get('path') === '/broken') return response.write('half', () => response.destroy());
  return response.writeHead(200, query.get('path') === '/etc' ? { 'X-Incus-Type': 'directory' } : {}).end(pathname.split('/')[5]![0]);
}

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'incus-ts-backup-'));
  writeFileSync(join(directory, 'config.yml'), 'default-remote: local\n');
  Object.assign(process.env, { INCUS_DIR: directory, INCUS_CONF: directory });
  server = createServer((request, response) => void serve(request, response)).listen(join(directory, 'unix.socket'));
  await once(server, 'listening');
  const { writeSync } = fs;
  const capture = (fd: number, bytes: Buffer, at: number): number => {
    if (fd !== 1) return writeSync(fd, bytes, at);
    output += bytes.toString();
    return bytes.length;
  };
  jest.spyOn(fs, 'writeSync').mockImplementation(capture as typeof writeSync);
  syncBuiltinESMExports();
});

beforeEach(() => {
  extensions = ['x_backup_repositories'];
  outcome = { err: '', metadata: {} };
  writes = [];
  instances = [FIRST, LATEST];
});

afterAll(() => {
  process.env = environment;
  jest.restoreAllMocks();
  syncBuiltinESMExports();
  server.close().closeAllConnections();
  rmSync(directory, { recursive: true });
});

async function backup(line: string, ...more: string[]): Promise<string> {
  output = '';
  expect(await run(['backup', ...line.split(' '), ...more])).toBe(0);
  return output;
}

function fileWith(name: string, content: string | Buffer): string {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

test('secrets are read from files as Windows editors save them', async () => {
  const password = fileWith('password', Buffer.from('\ufeff  pä ss#\u0085\r\n', 'utf16le'));
  const secrets = fileWith('s3.env', '\ufeff# S3\r\nexport AWS_ACCESS_KEY_ID=id # ours\r\nAWS_SECRET_ACCESS_KEY="a/b=+ #"\r\n');
  const key = fileWith('key', 'BEGIN\r\nEND');
  await backup('repository create offsite s3:host/b user.a=b --password-file', password, '--secrets-file', secrets, '--ssh-key-file', key);
  const expected = { password: 'pä ss#', AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'a/b=+ #', 'ssh.key': 'BEGIN\nEND\n' };
  const body = { name: 'offsite', url: 's3:host/b', description: '', config: { 'user.a': 'b' }, secrets: expected };
  expect(writes).toEqual([['POST /1.0/x-backup-repositories', body]]);
});

test('set-secrets sends only secrets, and set sends none', async () => {
  await backup('repository set-secrets offsite --secrets-file', fileWith('env', 'RESTIC_PASSWORD=new\nB2_ACCOUNT_KEY=\n'));
  await backup('repository set offsite user.a=b');
  expect(writes).toEqual([
    [`PATCH ${REPOSITORY}`, { secrets: { password: 'new', B2_ACCOUNT_KEY: '' } }],
    [`PUT ${REPOSITORY}`, { description: '', config: { 'user.a': 'b' } }],
  ]);
});

test('an empty password file and a line without a name are refused, and no secret is shown', async () => {
  await expect(backup('repository set-secrets offsite --password-file', fileWith('empty', ' \n'))).rejects.toThrow('empty is empty');
  const pasted = backup('repository set-secrets offsite --secrets-file', fileWith('env', 'A=b\nhunter2\n'));
  await expect(pasted).rejects.toThrow(/env: line 2: expected NAME=VALUE$/);
});

test.each([
  ['repository create offsite /mnt password=x', '"password" is a secret'],
  ['repository set offsite AWS_SECRET_ACCESS_KEY=x', 'is a secret'],
  ['repository create offsite /mnt --password-file - --secrets-file -', 'Only one of'],
  ['create offsite', 'Name an instance'],
  ['create offsite web --server', 'Cannot use an instance and --server together'],
  ['create offsite --volume data', 'use POOL/NAME'],
  ['restore offsite web --at 2026-12-01 --id ffffffff', 'Cannot use --at and --id together'],
  ['restore offsite web --id cccccccc', 'has no backup of instance "web" with the ID "cccccccc"'],
  ['restore offsite web --at 2026-11-01', `It has:\n  ffffffff  ${localDate(FIRST.created_at)}\n  aaaaaaaa`],
  ['restore offsite db', 'has no backup of instance "db" in project "default"'],
  ['delete offsite web', 'Invalid backup ID'],
  ['verify offsite web', 'only be named with --restore'],
])('"%s" is refused and changes nothing', async (line, message) => {
  await expect(backup(line)).rejects.toThrow(message);
  expect(writes).toEqual([]);
});

test('a server without the extension is named as the cause', async () => {
  extensions = [];
  await expect(backup('repository show offsite')).rejects.toThrow('missing the required "x_backup_repositories" API extension');
});

test('create prints the ID and the sizes', async () => {
  outcome.metadata = { backup: VOLUME };
  const printed = await backup('create offsite --volume default/data --full --target m2');
  expect(printed).toBe('Backup cccccccc of volume "default/data" created: 3.00MiB, 2.00KiB added\n');
  expect(writes).toEqual([[`POST ${REPOSITORY}/backups?target=m2`, { type: 'custom', pool: 'default', name: 'data', full: true }]]);
});

test('list keeps the order of time, and status shows the error', async () => {
  expect(await backup('list offsite -f csv -c in')).toBe('ffffffff,web\naaaaaaaa,web\ncccccccc,default/data\n');
  expect(JSON.parse(await backup('list offsite web -f json'))).toMatchObject([FIRST, { protected: false, ...LATEST }]);
  expect(await backup('status -f csv --all-projects')).toBe('default,offsite,default/data,custom,FAILED,,,No space\n');
});

test('restore takes the latest backup, the one that list shows at a time, or an ID', async () => {
  await backup('restore offsite web');
  await backup('restore offsite web again -s fast --target m2 --target-project shop --at', localDate(FIRST.created_at));
  await backup('restore offsite --volume default/data again --id cccccccc');
  expect(writes).toEqual([
    [`POST ${REPOSITORY}/backups/${LATEST.id}/restore`, { name: '', pool: '' }],
    [expect.stringMatching(/backups\/f{64}\/restore\?(project=shop&target=m2|target=m2&project=shop)$/), { name: 'again', pool: 'fast' }],
    [`POST ${REPOSITORY}/backups/${VOLUME.id}/restore`, { name: 'again', pool: '' }],
  ]);
});

test('a stack on two members is checked on both, stopped, restored on both, and started', async () => {
  extensions.push('x_backup_sets', 'x_stack_backups', 'x_backup_restore_restart');
  instances = ['web', 'db'].map((name, index) => {
    const services = ['web', 'db'].map((one) => ({ name: one, backup: one === name ? String(index).repeat(64) : '' }));
    const fields = { name, series: name, set: name, location: `m${index}`, stack: { name: 'shop', series: name, services } };
    return backupOf(String(index), `2026-12-01T13:00:0${index}Z`, fields);
  });
  const printed = await backup('restore offsite --stack shop --in-place --restart');
  expect(printed).toMatch(/restored as stack "shop"\nService web is from backup 00000000 of /);
  const restores = (isDry: boolean): unknown[] =>
    [instances[1]!, instances[0]!].map(({ id }) => [`POST ${REPOSITORY}/backups/${id}/restore`, { dry_run: isDry, by_member: true }]);
  const power = (action: string): unknown => ['POST /1.0/x-stacks/shop', { action, services: ['web'] }];
  expect(writes).toMatchObject([...restores(true), power('stop'), ...restores(false), power('start')]);
  expect(await backup('list offsite web -f csv -c N')).toBe('stack shop\n');
});

test('restore sends changed keys and devices only to a server that applies them', async () => {
  const line = 'restore offsite web -c limits.cpu=1 -d eth0,ipv4.address=10.0.0.9';
  await expect(backup(line)).rejects.toThrow('x_backup_restore_overrides');
  extensions.push('x_backup_restore_overrides');
  await backup(line);
  expect(writes.map(([, body]) => body)).toEqual([
    { name: '', pool: '', config: { 'limits.cpu': '1' }, devices: { eth0: { 'ipv4.address': '10.0.0.9' } } },
  ]);
});

test('pull saves a file by its name and a directory as an archive; a broken download changes nothing', async () => {
  const target = join(directory, 'pulled');
  mkdirSync(target);
  await backup('file pull offsite web /etc/hosts', target);
  await backup('file pull offsite --volume default/data /etc/', target);
  await expect(backup('file pull offsite web /broken', target)).rejects.toThrow('The download broke off');
  await expect(backup('file pull offsite web /broken', join(target, 'hosts'))).rejects.toThrow('The download broke off');
  const files = readdirSync(target).map((name) => [
    name,
    readFileSync(join(target, name), 'utf8'),
    statSync(join(target, name)).mode & 0o777,
  ]);
  expect(files).toEqual([
    ['etc.tar', 'c', 0o600],
    ['hosts', 'a', 0o600],
  ]);
});

test('verify prints the checks of a failed operation', async () => {
  const checks = [
    { kind: 'repository', subject: 'offsite', error: '' },
    { kind: 'restore', subject: 'default/web', error: 'No init' },
  ];
  outcome = { err: '1 check failed', metadata: { checks } };
  await expect(backup('verify offsite web --restore')).rejects.toThrow('1 check failed');
  expect(output).toBe('OK      repository offsite\nFAILED  restore default/web: No init\n');
});

test.each([
  ['backup prune o', ['offsite']],
  ['backup restore offsite ', ['web']],
  ['backup delete offsite a', ['aaaaaaaa']],
])('"%s" is completed from the repository', async (line, expected) => {
  expect((await complete(COMMANDS, line.split(' '))).suggestions.map((it) => it.text)).toEqual(expected);
});
