import { createHash } from 'node:crypto';
import { type AuditRecord, auditText } from '@incus/api/access/audit.js';
import { decodeText } from '@incus/base/text-encoding.js';
import type { IncusClient } from '@incus/client/incus-client.js';

const PAGE = 1000;

/** All records from the oldest, a page at a time. */
export async function* allRecords(client: IncusClient): AsyncGenerator<AuditRecord> {
  for (let after = 0; ;) {
    const { value } = await client.get<AuditRecord[]>('/1.0/x-audit', { query: { after, limit: PAGE } });
    yield* value;
    after = value.at(-1)?.id ?? 0;
    if (value.length < PAGE) return;
  }
}

/** The records in an export, which an editor or Windows may have saved again. */
export async function* recordsIn(content: Uint8Array, file: string): AsyncGenerator<AuditRecord> {
  const lines = decodeText(content, file).split(/\r\n?|\n/);
  for (const [index, line] of lines.entries()) if (line.trim() !== '') yield recordOf(line, `${file}: line ${index + 1}`);
}

function recordOf(line: string, place: string): AuditRecord {
  let cause: unknown;
  try {
    const record = JSON.parse(line) as Partial<AuditRecord>;
    if (typeof record.id === 'number' && typeof record.hash === 'string' && record.entry) return record as AuditRecord;
  } catch (error) {
    cause = error;
  }
  throw new Error(`${place} is not an audit record. Use the output of "incus audit export", with one record per line`, { cause });
}

/** `NUMBER:HASH` from the saved output of an earlier check. A damaged text must not be reported as a damaged log. */
export function knownRecord(text: string): string {
  if (text === '') return '';
  const [, known] = /(\d+:[0-9a-f]{64})\s*$/i.exec(text) ?? [];
  if (known === undefined) throw new Error('--known must be NUMBER:HASH, the whole last line of an earlier check');
  return known.toLowerCase();
}

const hashOf = (previous: string, { entry }: AuditRecord): string =>
  createHash('sha256')
    .update(auditText(previous, JSON.stringify(entry)))
    .digest('hex');

export interface Verified {
  readonly count: number;
  /** Number and hash of the last record, `NUMBER:HASH`; empty if the log is empty. */
  readonly last: string;
}

/**
 * Checks that each record follows the one before it, and that a log that does not begin with record 1 says so itself.
 * @param known `NUMBER:HASH` of a record that was seen before: it must still be there, or have been removed by the retention.
 * @throws Error that names the first record that is wrong
 */
export async function verify(records: AsyncIterable<AuditRecord>, known = ''): Promise<Verified> {
  let first: AuditRecord | undefined;
  let last: AuditRecord | undefined;
  let count = 0;
  let isBeginningKnown = false;
  let isKnownSeen = known === '';
  const [knownId = ''] = known.split(':');
  for await (const record of records) {
    first ??= record;
    if (last === undefined) {
      isBeginningKnown = record.id === 1;
      if (isBeginningKnown && record.hash !== hashOf('', record)) throw new Error('Record 1 was changed');
    } else if (record.id !== last.id + 1) throw new Error(`Records are missing: ${record.id} follows ${last.id}`);
    else if (record.hash !== hashOf(last.hash, record))
      throw new Error(`Record ${record.id} was changed, or a record before it was replaced`);
    if (record.entry.method === 'PRUNE') {
      const [id, hash = ''] = (record.entry.objects[0] ?? '').split(':');
      if (Number(id) === first.id - 1 && first.hash === hashOf(hash, first)) isBeginningKnown = true;
    }
    if (`${record.id}:${record.hash}` === known || (Number(knownId) < first.id && known !== '')) isKnownSeen = true;
    last = record;
    count++;
  }
  if (first !== undefined && !isBeginningKnown)
    throw new Error(`The log begins with record ${first.id}, which was changed or whose predecessors were not removed by the retention`);
  if (!isKnownSeen) throw new Error(`Record ${knownId} is not the one that was seen before: the log was replaced or its end cut off`);
  return { count, last: last === undefined ? '' : `${last.id}:${last.hash}` };
}
