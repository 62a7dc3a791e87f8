import { requireFormat, STORED_FORMATS } from '@incus/base/stored-formats.js';
import { memberId, type SnapshotMeta } from '../../raft/types.js';
import { decodeChecked, encodeChecked } from '../log/checked-json.js';

const FORMAT = STORED_FORMATS['raft-snapshot'];
/** No description is longer: its size grows with the number of members only. */
export const META_BYTES_MAX = 1 << 20;

export const encodeMeta = ({ index, term, membership, bytes, digest }: SnapshotMeta): string =>
  encodeChecked({ format: FORMAT, index, term, membership, bytes, digest });

/** Undefined: a bit of it differs from what was written. @throws NewerFormat */
export function decodeMeta(file: Uint8Array, path: string): SnapshotMeta | undefined {
  const found = decodeChecked(file) as (SnapshotMeta & { readonly format: number }) | undefined;
  if (found === undefined) return undefined;
  const { format, index, term, membership, bytes, digest } = found;
  requireFormat('raft-snapshot', format, `The snapshot "${path}"`);
  const ids = (list: readonly string[]) => list.map(memberId);
  return { index, term, membership: { voters: ids(membership.voters), learners: ids(membership.learners) }, bytes, digest };
}
