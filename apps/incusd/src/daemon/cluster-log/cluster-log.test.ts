import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { memberId } from '@incus/cluster/raft/types.js';
import { MemberDisk } from '@incus/cluster/runtime/log/member-disk.js';
import { Connection } from '@incus/db/sqlite/connection.js';
import { runClusterCommand } from './cluster-log.js';
import type { MemberPaths } from './recovery-commands.js';

const self = memberId('m1');
let root: string;
let paths: MemberPaths;
beforeEach(async () => {
  root = mkdtempSync(join(tmpdir(), 'incus-ts-cluster-log-'));
  paths = {
    raft: join(root, 'raft'),
    database: join(root, 'db.bin'),
    localDatabase: join(root, 'local.db'),
    socket: join(root, 'unix.socket'),
    serverCertificate: join(root, 'server.crt'),
    serverKey: join(root, 'server.key'),
    clusterCertificate: join(root, 'cluster.crt'),
    clusterKey: join(root, 'cluster.key'),
  };
  await MemberDisk.create(paths.raft, { cluster: 'c1', member: self, membership: { voters: [self], learners: [] } });
  const { disk } = await MemberDisk.open(paths.raft, 0, { segmentBytes: 65536, reserveBytes: 0, retryMs: 1 });
  for (let index = 1; index <= 5; index++) {
    const command = new TextEncoder().encode(index === 5 ? '\u0000no JSON' : `{"format":1,"n":${index}}\n["row"]\n`);
    const append = [{ index, term: 1, payload: { kind: 'command' as const, command } }];
    await disk.log.persist({ hardState: { term: 1, votedFor: self, commit: index - 1 }, append });
  }
  await disk.close();
  const database = Connection.open(paths.database, { readonly: false });
  database.exec('CREATE TABLE replica (revision INTEGER, log_index INTEGER); INSERT INTO replica VALUES (4, 4)');
  database.close();
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

async function run(...args: readonly string[]): Promise<{ readonly code: number; readonly lines: readonly string[] }> {
  const lines: string[] = [];
  const input = '';
  const code = await runClusterCommand(args, paths, {
    print: (line) => lines.push(line),
    fail: (line) => lines.push(line),
    input: () => input,
  });
  return { code, lines };
}
function damage(text: string): void {
  const path = join(paths.raft, 'log', readdirSync(join(paths.raft, 'log')).find((name) => name.endsWith('.log')) ?? '');
  const bytes = readFileSync(path);
  bytes[bytes.indexOf(text)] = 0;
  writeFileSync(path, bytes);
}

test('the log is shown, checked, and its members are told', async () => {
  const { code, lines } = await run('dump-log', '--commands', '--from', '4');
  expect(code).toBe(0);
  const entries = lines.filter((line) => line.includes(' entry '));
  expect(entries).toEqual([
    expect.stringMatching(/^1:\d+ \d+ entry 4 term 1 command 27 bytes \{"format":1,"n":4\} \["row"\]$/),
    expect.stringMatching(/entry 5 term 1 command 8 bytes 0x006e6f204a534f4e \(not JSON\)$/),
  ]);
  expect(await run('verify-log')).toEqual({ code: 0, lines: ['entries: 5 (1 to 5)', 'complete snapshots: 0', 'no problem found'] });
  expect((await run('show-membership')).lines).toContain('voter: m1');
});

test('damage is named with its place, and repaired only on request, with what the database has', async () => {
  damage('"n":3');
  const dump = await run('dump-log');
  expect([dump.code, dump.lines.at(-1)]).toEqual([1, expect.stringMatching(/^Error: The cluster log is damaged in \d+\.log at byte \d+/)]);
  expect(await run('verify-log')).toMatchObject({ code: 1, lines: expect.arrayContaining([expect.stringMatching(/^problem in log: /)]) });
  const plan = ['A new log starts from the database: entries up to 4 are kept', '1 entries are lost'];
  expect(await run('repair-log', '--dry-run')).toMatchObject({ code: 0, lines: expect.arrayContaining(plan) });
  expect(await run('repair-log')).toMatchObject({
    code: 1,
    lines: expect.arrayContaining(['Error: Nothing was changed. Run again with --yes']),
  });
  expect(await run('repair-log', '--yes')).toMatchObject({ code: 0, lines: expect.arrayContaining(plan) });
  expect(await run('repair-log')).toEqual({ code: 0, lines: ['No damage found'] });
  const { disk, replica } = await MemberDisk.open(paths.raft, 4, { segmentBytes: 65536, reserveBytes: 0, retryMs: 1 });
  expect([disk.log.last.index, replica.kind]).toEqual([4, 'fits']);
  await disk.close();
});

test('a database that is damaged itself does not stand in for the log', async () => {
  writeFileSync(paths.database, 'no database');
  damage('"n":3');
  expect((await run('repair-log', '--dry-run')).lines).toContain('The log is truncated before the damage: entries up to 2 are kept');
});

test('the database is copied to plain SQLite, and nothing is overwritten', async () => {
  const to = join(root, 'copy.db');
  expect(await run('export-database', to)).toMatchObject({ code: 0 });
  expect(statSync(to).mode & 0o777).toBe(0o600);
  const copy = Connection.open(to, { readonly: true });
  expect(copy.all('SELECT * FROM replica')).toEqual([{ revision: 4, log_index: 4 }]);
  copy.close();
  expect(await run('export-database', to)).toMatchObject({ code: 1 });
  expect(existsSync(to)).toBe(true);
});

test('what is not understood is an error, not a trace', async () => {
  for (const args of [['dump'], ['dump-log', '--from', 'x'], ['dump-log', '--nonsense'], ['export-database']])
    expect(await run(...args)).toMatchObject({ code: 1, lines: [expect.stringMatching(/^Error: /)] });
  expect((await run()).lines[0]).toContain('incusd cluster dump-log');
});
