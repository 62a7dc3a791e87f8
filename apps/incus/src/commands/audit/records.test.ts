import { createHash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { type AuditEntry, type AuditRecord, auditText } from '@incus/api/access/audit.js';
import { knownRecord, recordsIn, type Verified, verify } from './records.js';

const entryOf = (path: string, more: Partial<AuditEntry> = {}): AuditEntry => ({
  ...{ at: '2026-01-01T00:00:00Z', member: 'none', user: 'root', protocol: 'unix', address: '@', method: 'POST', path, project: 'default' },
  ...{ status: 200, objects: [], operation: '', revision: 1, ...more },
});

function chain(entries: readonly AuditEntry[]): AuditRecord[] {
  let hash = '';
  return entries.map((entry, at) => {
    hash = createHash('sha256')
      .update(auditText(hash, JSON.stringify(entry)))
      .digest('hex');
    return { id: at + 1, hash, entry };
  });
}
const check = (records: readonly AuditRecord[], known?: string): Promise<Verified> =>
  verify(
    (async function* () {
      yield* records;
    })(),
    known,
  );
const nameOf = ({ id, hash }: AuditRecord): string => `${id}:${hash}`;

const whole = chain(['/a', '/b', '/c', '/d'].map((path) => entryOf(path)));

test('an intact log is named by its last record, which later checks find again', async () => {
  expect(await check(whole)).toEqual({ count: 4, last: nameOf(whole[3]!) });
  expect(await check(whole, nameOf(whole[1]!))).toMatchObject({ count: 4 });
  expect(await check([])).toEqual({ count: 0, last: '' });
});

test('a record that was changed, removed or cut off is noticed', async () => {
  await expect(check([{ ...whole[0]!, entry: entryOf('/x') }])).rejects.toThrow('Record 1 was changed');
  const changed = whole.map((record) => (record.id === 2 ? { ...record, entry: entryOf('/x') } : record));
  await expect(check(changed)).rejects.toThrow('Record 2 was changed');
  await expect(check(whole.filter(({ id }) => id !== 2))).rejects.toThrow('Records are missing: 3 follows 1');
  await expect(check(whole.slice(0, 3), nameOf(whole[3]!))).rejects.toThrow('Record 4 is not the one that was seen before');
  await expect(check(chain([entryOf('/new')]), nameOf(whole[0]!))).rejects.toThrow('the log was replaced');
});

test('a log may begin later when it says so itself', async () => {
  await expect(check(whole.slice(2))).rejects.toThrow('The log begins with record 3');
  const pruned = chain([...whole.map(({ entry }) => entry), entryOf('/1.0/x-audit', { method: 'PRUNE', objects: [nameOf(whole[1]!)] })]);
  expect(await check(pruned.slice(2), nameOf(whole[0]!))).toMatchObject({ count: 3 });
});

test('an export and a known record are accepted as Windows saves them', async () => {
  const text = `\ufeff${whole.map((record) => JSON.stringify(record)).join('\r\n')}\r\n \r\n`;
  const known = knownRecord(`\ufeff4 records are intact. The last one is:\r\n${nameOf(whole[3]!).toUpperCase()}\r`);
  for (const encoding of ['utf8', 'utf16le'] as const)
    expect(await verify(recordsIn(Buffer.from(text, encoding), 'saved'), known)).toMatchObject({ count: 4 });
});

test('damaged input is not reported as a damaged log', async () => {
  expect(() => knownRecord('4:5f0c')).toThrow('--known must be NUMBER:HASH');
  await expect(verify(recordsIn(Buffer.from('\n{"id":'), 'saved'))).rejects.toThrow('saved: line 2 is not an audit record');
});
