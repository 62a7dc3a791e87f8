import { readFile } from 'node:fs/promises';
import { Fault } from '@incus/base/fault.js';
import { requireFormat, STORED_FORMATS } from '@incus/base/stored-formats.js';
import { type MemberId, memberId, type StopReason } from '../../raft/types.js';
import { decodeChecked, encodeChecked } from './checked-json.js';
import { isMissing, replaceFile } from './files.js';

const FORMAT = STORED_FORMATS['raft-identity'];

/** Whose disk this is. Written when the member joins, and again at each start only for `generation`. */
export interface Identity {
  /** Drawn once per cluster. */
  readonly cluster: string;
  readonly member: MemberId;
  /** Drawn once per log, 32 bits: no file of another one reads as its own. */
  readonly salt: number;
  /** Starts so far. In the log too: one of the two that is older than the other was put back from a copy. */
  readonly generation: number;
  /** Why it takes no further part. That is for good, also after a restart: a new leader would not notice what this one did. */
  readonly stopped: StopReason | undefined;
  /** What the others said when they told it so, for its operator. */
  readonly farewell?: string | undefined;
}

export const writeIdentity = (path: string, identity: Identity): Promise<void> =>
  replaceFile(path, encodeChecked({ format: FORMAT, ...identity }));

/** Undefined: there is none. @throws Fault `internal` when it is damaged. */
export async function readIdentity(path: string): Promise<Identity | undefined> {
  let file: Buffer;
  try {
    file = await readFile(path);
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
  const found = decodeChecked(file) as (Identity & { readonly format: number }) | undefined;
  if (found === undefined)
    throw new Fault(
      'internal',
      'The file that says whose the cluster log is (identity.json) is damaged. Where other members vote they give this one another log when it starts; a single one is repaired with "incusd cluster repair-log"',
      { path, reason: 'damaged' },
    );
  const { format, cluster, member, salt, generation, stopped, farewell } = found;
  requireFormat('raft-identity', format, 'The cluster log');
  return { cluster, member: memberId(member), salt, generation, stopped, farewell };
}
