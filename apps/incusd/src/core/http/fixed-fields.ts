import { isDeepStrictEqual } from 'node:util';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';

/** The value of a field in a request's body. Names match in any case, as everywhere. Null counts as absent. */
export const fieldOf = (body: unknown, name: string): unknown =>
  Object.entries(body ?? {}).find(([field, value]) => field.toLowerCase() === name && value !== null)?.[1];

const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

/**
 * A snapshot keeps what it has recorded. A client may send that back, but an edit of it must not look as if it had worked.
 * @throws Fault `invalid`
 */
export function refuseSnapshotEdits<Shown extends object>(body: unknown, shown: Shown, fields: readonly (keyof Shown & string)[]): void {
  for (const field of fields) {
    const given = fieldOf(body, field);
    if (given !== undefined && !isDeepStrictEqual(plain(given), plain(shown[field] ?? '')))
      throw invalid(`The field ${quote(field)} of a snapshot is read-only. Restore or copy the snapshot, and change the result`);
  }
}
