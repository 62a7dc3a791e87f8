import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { Connection } from '@incus/db/sqlite/connection.js';
import { loadOrCreateCertificate } from '../../core/member/certificate.js';
import { MemberLogs } from './member-log.js';

const place = { folder: 'raft', listen: '' };
let databases: string;
let replica: string;
let logs: MemberLogs;
beforeEach(async () => {
  databases = mkdtempSync(join(tmpdir(), 'incus-ts-member-log-'));
  replica = join(databases, 'db.bin');
  const identity = await loadOrCreateCertificate({ certificate: join(databases, 'a.crt'), key: join(databases, 'a.key') }, 'test');
  logs = new MemberLogs(databases, identity, { warn: () => undefined }, (fault) => {
    throw fault;
  });
});
afterEach(() => rmSync(databases, { recursive: true, force: true }));

const replicaAt = (index: number): void => {
  const connection = Connection.open(replica, { readonly: false });
  connection.exec(`CREATE TABLE replica (log_index INTEGER); INSERT INTO replica VALUES (${index})`);
  connection.close();
};
const identity = async (): Promise<string> => {
  const { log, identity: found } = await logs.open(place, []);
  await log.close();
  return found.cluster;
};

test('the log is created once, wherever the first start was interrupted', async () => {
  await expect(logs.open(place, [])).rejects.toThrow('The log of the database is missing');
  // Interrupted while the log was made, and while the replica was.
  mkdirSync(join(databases, 'raft.new'));
  mkdirSync(join(databases, 'raft'));
  writeFileSync(replica, '');
  await logs.beginIfNew(place, replica);
  const cluster = await identity();
  rmSync(replica);
  replicaAt(0);
  await logs.beginIfNew(place, replica);
  expect(await identity()).toBe(cluster);
});

test('a missing log counts as lost if the database has content or the cluster has other members', async () => {
  replicaAt(7);
  await logs.beginIfNew(place, replica);
  await expect(logs.open(place, [])).rejects.toMatchObject({
    message: expect.stringMatching(/missing or incomplete: database\/raft.*"incusd cluster repair-log"/),
    detail: { reason: 'damaged' },
  });
  writeFileSync(replica, 'what a bad disk left of it');
  await logs.beginIfNew(place, replica);
  rmSync(replica);
  await logs.beginIfNew({ ...place, listen: '127.0.0.1:1' }, replica);
  expect(existsSync(join(databases, 'raft'))).toBe(false);
});
